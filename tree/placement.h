/* Which files are in use, and where their data lies. The mount steers eviction by this. */
#ifndef PROTOFS_TREE_PLACEMENT_H
#define PROTOFS_TREE_PLACEMENT_H

#include "tree/tree.h"

/* INODE, which the caller holds, was opened for reading. */
void tree_note_reader(struct tree *tree, uint64_t inode);
/*
 * Lists up to MAX such inodes: those that were opened since the last call, and those that are still
 * held. Returns their number. After a burst of opens, some are forgotten.
 */
size_t tree_take_in_use(struct tree *tree, uint64_t *ret, size_t max);

/* Changes whenever a name or an extent does. Lock-free. */
uint64_t tree_generation(const struct tree *tree);

/*
 * If the tree appends to SEGMENT or a mount would replay it, tries to end that, so that all of it can be
 * evicted. Returns whether it tried.
 */
bool tree_leave_segment(struct tree *tree, struct engine_segment *segment);

/* The callbacks run without a lock. A result other than 0 ends the walk, and is its result. */
struct tree_walk {
	/* For each inode. TREE_WALK_SKIP omits its extents or its entries. */
	int (*inode)(void *arg, const struct tree_attr *attr);
	int (*extent)(void *arg, const struct tree_extent *extent);
	void *arg;
};

constexpr int TREE_WALK_SKIP = 1;

/*
 * Visits the logged data of INODE and of everything below it, once for all hard links. Takes no lock
 * that a writer may hold while it waits for space. Concurrent changes may or may not be seen.
 * -EBADMSG: some metadata is corrupt, and the rest was visited.
 */
[[nodiscard]] int tree_walk(struct tree *tree, uint64_t inode, const struct tree_walk *walk);
/* PATH is relative to the top directory, which is ".". Follows no symbolic link. Locks as above. -ENOENT. */
[[nodiscard]] int tree_resolve(struct tree *tree, const char *path, uint64_t *ret);

#endif
