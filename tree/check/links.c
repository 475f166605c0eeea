/*
 * The passes "loops", "orphans" and "link counts". They judge the references that the pass
 * "entries" has counted. Without loops and orphans, every linked inode is reachable from a root.
 */
#include <inttypes.h>
#include <sys/stat.h>

#include "tree/check/passes.h"
#include "tree/records/draft.h"

/* Moves ROW and its ancestors from state FROM to TO. Returns the first one in another state. */
static struct check_inode *mark_ancestors(const struct check *check, struct check_inode *row,
					  enum check_walk from, enum check_walk to)
{
	for (; row && row->walk == from; row = check_find(check, row->parent))
		row->walk = (uint8_t)to;
	return row;
}

int check_loops(struct check *check)
{
	for (size_t i = 0; i < check->inode_count; i++) {
		struct check_inode *start = &check->inodes[i];

		if (start->type != S_IFDIR)
			continue;
		const struct check_inode *end =
			mark_ancestors(check, start, WALK_UNVISITED, WALK_ON_PATH);
		if (end && end->walk == WALK_ON_PATH)
			check_report(check, end->number, "is a directory that is its own ancestor");
		(void)mark_ancestors(check, start, WALK_ON_PATH, WALK_DONE);
	}
	return 0;
}

static bool is_linked(const struct check_inode *row)
{
	return row->entries > 0 || tree_is_root(row->number);
}

static bool visit_orphan(void *arg, const struct item *item)
{
	struct check *check = arg;
	struct check_inode *row = check_find(check, key_rest(item->key));

	if (row)
		row->on_orphan_list = true;
	else
		check_report(check, key_rest(item->key),
			     "is on the orphan list, but does not exist");
	return true;
}

static bool visit_victim(void *arg, const struct item *item)
{
	struct check *check = arg;
	struct check_inode *row = check_find(check, key_rest(item->key));

	if (row && !is_linked(row))
		row->on_orphan_list = true;
	else
		check_report(check, key_rest(item->key),
			     "is kept for undo, but is no deleted file");
	return true;
}

/* Its item counts as a link. */
static int visit_draft(void *arg, const struct tree_draft *draft)
{
	struct check *check = arg;
	struct check_inode *row = check_find(check, draft->inode);

	if (row && row->type == S_IFREG)
		row->entries++;
	else
		check_report(check, draft->inode, "is a draft of a record, but no regular file");
	return 0;
}

/* A compaction drops a snapshot's orphans and victims, but not always together with their items. */
static bool is_leftover(const struct check *check, const struct check_inode *row)
{
	return check->snapshot && row->links == 0;
}

int check_orphans(struct check *check)
{
	int r = tree_drafts(check->tree, visit_draft, check);
	if (r == 0)
		r = index_each(check->tree->index, key_of(ITEM_ORPHAN, 0, 0), visit_orphan, check);
	if (r == 0 && !check->snapshot)
		r = index_each(check->tree->index, key_of(ITEM_VICTIM, 0, 0), visit_victim, check);

	for (size_t i = 0; r == 0 && i < check->inode_count; i++) {
		const struct check_inode *row = &check->inodes[i];

		if (row->on_orphan_list && is_linked(row))
			check_report(
				check, row->number,
				"is linked, but on the orphan list: a read-write mount deletes it");
		else if (!row->on_orphan_list && !is_linked(row) && !is_leftover(check, row))
			check_report(check, row->number,
				     "is in no directory, and not on the orphan list");
	}
	return r;
}

int check_link_counts(struct check *check)
{
	for (size_t i = 0; i < check->inode_count; i++) {
		const struct check_inode *row = &check->inodes[i];
		const uint32_t expected = row->type == S_IFDIR && is_linked(row)
						  ? 2 + row->subdirectories
						  : row->entries;

		if (row->type == 0 || (!is_linked(row) && !row->on_orphan_list))
			continue; /* an earlier pass has reported it */
		if (row->links != expected)
			check_report(check, row->number,
				     "has link count %" PRIu32 ", expected %" PRIu32, row->links,
				     expected);
	}
	return 0;
}
