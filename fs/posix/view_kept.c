/*
 * .protofs/kept/, through which `protofs undo` and `protofs history` reach the victims of the journal. It
 * cannot be listed. The name N leads to the inode or the copy of entry N, if the caller may see that entry, and
 * could have reached the file in its last place. A rename out of it gives that inode a name, under the
 * kernel's checks of the destination.
 */
#include <errno.h>
#include <stdio.h>

#include "base/text/decimal.h"
#include "fs/core/caller.h"
#include "fs/posix/tree_node.h"
#include "fs/posix/view_tree.h"
#include "tree/journal/journal.h"

enum purpose { TO_READ, TO_TAKE };

[[nodiscard]] static int find(struct fs_request *request, const char *name, enum purpose purpose,
			      struct tree_attr *ret)
{
	CLEANUP(buf_done) struct buf value = {.max = 4096};
	struct journal_reader reader;
	struct journal_entry entry;
	uint64_t number;

	if (decimal_parse(name, &number) < 0)
		return -ENOENT;
	caller_as_reader(request, &reader);
	struct tree *tree = tree_for_metadata(request);
	int r = tree_journal_get(tree, number, &value, &entry);
	if (r < 0)
		return r;
	/* A record returns by its pointer, and a directory is made anew. */
	if (entry.kind == JOURNAL_STEP || !journal_may_see(&reader, &entry) ||
	    (S_ISLNK(entry.mode) && entry.data.size > 0) || tree_is_nested(entry.inode))
		return -ENOENT;
	r = tree_attr(tree, entry.copy ? entry.copy : entry.inode, ret);
	if (r < 0)
		return r == -ESTALE ? -ENOENT : r;
	if (S_ISDIR(ret->mode) && ret->links > 0)
		return -ENOENT;
	if (purpose == TO_TAKE && !journal_concerns(&reader, &entry))
		return -EACCES;
	r = tree_journal_may_reach(tree, &reader, &entry, ret);
	if (r == 0 || r == -ESTALE)
		return -EACCES;
	return r < 0 ? r : 0;
}

static int kept_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	struct tree_attr attr;

	const int r = find(request, name, TO_READ, &attr);
	if (r < 0)
		return r;
	view_tree_entry(&attr, tree_node_id(request, attr.inode), ret);
	ret->entry_timeout = ret->attr_timeout = FS_NEVER;
	return 0;
}

static int kept_move(struct fs_request *request, const char *from, uint64_t directory,
		     const char *to, unsigned flags)
{
	struct tree_attr attr;

	if (flags & ~(unsigned)RENAME_NOREPLACE)
		return -EINVAL;
	request_block_unrepeatable(request);
	const int r = find(request, from, TO_TAKE, &attr);
	return r < 0 ? r : tree_node_return(request, attr.inode, directory, to, flags == 0);
}

static int kept_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	attr_directory(request->fs, &ret->attr, request->id, 0333, 0);
	ret->attr_timeout = FS_FOREVER;
	return 0;
}

static int kept_readdir(struct fs_request *, uint64_t, uint64_t, struct listing *)
{
	return 0;
}

static const struct view view_kept = {
	.name = "the files that undo keeps",
	.getattr = kept_getattr,
	.lookup = kept_lookup,
	.readdir = kept_readdir,
	.move = kept_move,
	.sends_updates = true,
};

static int kept_start(struct fs *fs, struct reterr *, void **)
{
	fs_add_fixed(fs, NODE_KEPT, &view_kept);
	return 0;
}

const struct module module_kept = {.start = kept_start};
