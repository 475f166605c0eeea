/*
 * Runs the passes of the namespace check on the live tree, then on each snapshot. As in e2fsck, a
 * pass verifies one invariant and leaves facts in an inode table for the passes after it.
 *
 *   pass          invariant
 *   inodes        An inode decodes and has a valid type and size. A symlink has a target.
 *   extents       An extent lies within its file and its segment. The sizes of an inode's extents
 *                 add up to its count of stored bytes.
 *   entries       A directory entry has a valid name that a lookup finds, and refers to an existing
 *                 inode of the same type. A directory has one entry, in its recorded parent.
 *   loops         No directory is its own ancestor.
 *   orphans       An inode has no entry if and only if it is on the orphan list, which holds the
 *                 files that were unlinked while open.
 *   link counts   A file has one link per entry. A directory has two, plus one per subdirectory.
 *   locks         The locks on a file decode, and none of them conflict.
 *
 * Every transaction preserves these invariants, so they also hold after a crash, in a clone and on
 * a follower. Items of a deleted inode are garbage that awaits compaction, and are not examined.
 */
#include <stdlib.h>

#include "tree/check/passes.h"

static const struct {
	const char *name;
	int (*run)(struct check *check);
} passes[] = {
	{"inodes", check_inodes}, {"extents", check_extents}, {"entries", check_entries},
	{"loops", check_loops},   {"orphans", check_orphans}, {"link counts", check_link_counts},
	{"locks", check_locks},
};

static void run_passes(struct check *check)
{
	for (size_t i = 0; check->error == 0 && i < ARRAY_SIZE(passes); i++) {
		check->pass = passes[i].name;
		int r = passes[i].run(check);
		if (r < 0)
			check->error = r;
	}
}

static bool check_snapshot(void *arg, const struct tree_snapshot *snapshot)
{
	struct check *check = arg;
	struct tree *live = check->tree;

	check->error = tree_snapshot_open(live, snapshot, &check->tree);
	if (check->error < 0)
		return false;
	check->snapshot = snapshot->name;
	run_passes(check);
	(void)tree_close(check->tree, nullptr); /* a snapshot has nothing to flush */
	check->tree = live;
	return check->error == 0;
}

int tree_check(struct tree *tree, tree_finding_fn *report, void *arg, uint64_t *ret_problems)
{
	struct check check = {.tree = tree, .report = report, .arg = arg};

	run_passes(&check);
	int r = check.error < 0 ? 0 : tree_snapshots(tree, check_snapshot, &check);
	free(check.inodes);
	if (r == 0)
		r = check.error;
	if (r == 0)
		*ret_problems = check.problems;
	return r;
}
