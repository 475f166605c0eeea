/* Reads single entries and the state of the journal, and guards their files. records/feed.c scans it. */
#include <errno.h>
#include <sys/stat.h>

#include "tree/acl.h"
#include "tree/core.h"
#include "tree/gc/victims.h"
#include "tree/journal/journal.h"
#include "tree/links.h"

int tree_journal_state(struct tree *tree, struct journal_state *ret)
{
	struct feed_head head;

	const int r = feed_read_head(tree, FEED_JOURNAL, &head);
	if (r < 0)
		return r;
	/* The writer's own programs also read what is not logged yet. */
	*ret = (struct journal_state){
		.newest = head.newest,
		.expired = head.expired,
		.is_copy = tree->options.follows,
		.settled_ns = tree->options.follows ? head.settled_ns
						    : feed_settled_ns(tree_now_ns(tree), 0)};
	return 0;
}

int tree_journal_get(struct tree *tree, uint64_t number, struct buf *value,
		     struct journal_entry *ret)
{
	const struct key key = feed_key(FEED_JOURNAL, number);
	struct tree_change change;
	struct item_copy item;

	if (number == 0 || number > ITEM_REST_MAX)
		return -ENOENT;
	buf_clear(value);
	int r = index_get(tree->index, key, &item);
	if (r == 0)
		r = buf_append(value, item.value.data, item.value.size);
	if (r == 0)
		r = tree_change_parse(number, buf_slice(value), &change);
	return r < 0 ? r : journal_entry_parse(&change, ret);
}

/* ---- Who reaches a file ---------------------------------------------------------------------- */

/* Returns 1 or 0. An ACL can deny any user but the owner. */
[[nodiscard]] static int may_search(struct tree_index *index, const struct journal_reader *reader,
				    uint64_t number, const struct inode *directory)
{
	if (journal_is_owner(reader, directory->uid))
		return 1;
	const int r = xattr_probe(index, number, ACL_ACCESS);
	if (r != -ENODATA)
		return r;
	const uint32_t needed = !reader->has_stored_ids                     ? S_IXGRP | S_IXOTH
				: journal_is_member(reader, directory->gid) ? S_IXGRP
									    : S_IXOTH;
	return (directory->mode & needed) == needed;
}

/* Whether READER can look up the newest name of the file NUMBER. */
[[nodiscard]] static int may_look_up(struct tree_index *index, const struct journal_reader *reader,
				     uint64_t number)
{
	struct found_link link = {};
	struct inode inode;

	int r = index_inode(index, number, &inode);
	if (r == 0)
		r = links_find_one(index, number, &inode, &link);
	if (r < 0)
		return r;
	for (uint64_t at = link.directory; !tree_is_hidden(at) && !tree_holds_names(at);
	     at = inode.parent) {
		r = index_inode(index, at, &inode);
		if (r == 0)
			r = may_search(index, reader, at, &inode);
		if (r <= 0 || at == TREE_TOP)
			return r;
	}
	return 0;
}

/* A program that had the file open may have written to it after the removal. */
[[nodiscard]] static int may_see_removal(struct tree *tree, const struct journal_reader *reader,
					 const struct tree_attr *file)
{
	CLEANUP(buf_done) struct buf value = {.max = ITEM_VALUE_MAX};
	struct journal_entry removal = {};
	uint64_t number = 0;

	int r = victim_removal(tree->index, file->inode, &number);
	if (r == 0)
		r = tree_journal_get(tree, number, &value, &removal);
	if (r < 0)
		return r;
	return journal_concerns(reader, &removal) ||
	       (journal_may_see(reader, &removal) && file->size == removal.size &&
		file->mtime_ns == removal.mtime_ns);
}

/* After ENTRY, the inode may have moved or been closed in, and got other contents. So its last place decides. */
int tree_journal_may_reach(struct tree *tree, const struct journal_reader *reader,
			   const struct journal_entry *entry, const struct tree_attr *file)
{
	uint64_t removal = 0;

	if (reader->sees_all || journal_is_owner(reader, file->uid))
		return 1;
	if (file->links > 0)
		return journal_concerns(reader, entry)
			       ? may_look_up(tree->index, reader, file->inode)
			       : 0;
	if (entry->copy && victim_removal(tree->index, file->inode, &removal) == 0 && removal == 0)
		return 1; /* it has never had a name, and so is as ENTRY has made it */
	return may_see_removal(tree, reader, file);
}
