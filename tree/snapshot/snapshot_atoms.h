/* What snapshots hold of the atoms: the names below TREE_NAMES, and the root of their time. */
#ifndef PROTOFS_TREE_SNAPSHOT_SNAPSHOT_ATOMS_H
#define PROTOFS_TREE_SNAPSHOT_SNAPSHOT_ATOMS_H

#include "base/model/layout.h"
#include "engine/engine.h"
#include "tree/tree.h"

/* These paths work in a snapshot, and in a mount of any layout. */
#define TREE_RECORDS_PATH LAYOUT_DIRECTORY "/atoms/by-name"
#define TREE_LINKS_PATH LAYOUT_DIRECTORY "/atoms/in"
#define TREE_ROOT_PATH LAYOUT_DIRECTORY "/roots/current"

/*
 * The root of STATE, which tree_snapshot_open() has returned. For the present tree, that of the last
 * snapshot that was made with one, even if it has been deleted. -ENOENT: there was no root, or the
 * snapshot has recorded none.
 */
[[nodiscard]] int tree_snapshot_root(struct tree *state, struct engine_root *ret);
/* Compares the roots' pointers. The present has the newest root. Returns '+', '-', 'M', 0 or -errno. */
[[nodiscard]] int tree_snapshot_root_change(struct tree *from, struct tree *to);

/* As tree_rollback(), but includes the names. The root is left to the caller. */
[[nodiscard]] int tree_rollback_with_names(struct tree *tree, const struct tree_snapshot *snapshot);

/* Valid during the callback. */
struct tree_held {
	const struct tree_snapshot *snapshot; /* the oldest one that holds it */
	struct tree *state;                   /* of SNAPSHOT */
	const char *name;                     /* without its directory; nullptr for the root */
	uint64_t inode;                       /* of NAME */
};

/*
 * Calls FN, without locks, for the root of each snapshot, and for each name that a snapshot has and
 * the present has lost. Covers the snapshots whose creation has begun to read the root. The cost
 * depends on the changed names only. An error from FN ends the scan, which returns it.
 */
typedef int tree_held_fn(void *arg, const struct tree_held *held);
[[nodiscard]] int tree_snapshots_held(struct tree *tree, tree_held_fn *fn, void *arg);

#endif
