/*
 * Finds the changes that a failover has dropped. As it opens the tree, each leader logs its term and
 * the last transaction that it has inherited. A former leader compares that number with its own log.
 * The log headers tell the same, but only until garbage collection removes them.
 */
#ifndef PROTOFS_TREE_FAILOVER_H
#define PROTOFS_TREE_FAILOVER_H

#include "tree/tree.h"

/* For a new leader, before its first transaction. */
[[nodiscard]] int failover_note(struct tree *tree);

/*
 * FORMER was opened with tree_options.former_leader, and PRESENT follows the cluster. Sets RET to the
 * last transaction of FORMER that later leaders have kept. -EAGAIN: PRESENT does not tell yet.
 * -ENODATA: it never will, because the leader's version is 0.8.0 or earlier.
 */
[[nodiscard]] int failover_last_kept(struct tree *former, struct tree *present, uint64_t *ret);

struct path_change {
	char kind;        /* '+', '-' or 'M', as in tree_snapshot_diff() */
	const char *path; /* likewise */
	uint64_t inode;   /* 0 for '-' */
	bool is_known;    /* a '+' for a file that was only renamed */
};
typedef int path_change_fn(void *arg, const struct path_change *change);

/*
 * Calls FN, until it fails, for each path that the transactions of FORMER after SEQ have changed.
 * A directory precedes its contents. If a checkpoint has followed SEQ, deletions may be missing,
 * and files that were only read or relocated may be included.
 */
[[nodiscard]] int tree_changes_after(struct tree *former, uint64_t seq, path_change_fn *fn,
				     void *arg);

#endif
