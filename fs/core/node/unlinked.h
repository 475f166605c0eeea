/*
 * Keeps inodes that have lost their last link until the kernel forgets them. They can be in use
 * without an OPEN: as a FIFO, socket or device, as a working directory, or by a path walk that
 * races with a rename.
 *
 * Thread-safe. The mutex is a leaf.
 */
#ifndef PROTOFS_FS_CORE_NODE_UNLINKED_H
#define PROTOFS_FS_CORE_NODE_UNLINKED_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/lock.h"

struct tree;

enum { UNLINKED_MAX = 1024 }; /* further inodes are deleted at once */

struct unlinked {
	struct mutex lock; /* protects the fields below */
	atomic_uint count;
	uint64_t inodes[UNLINKED_MAX];
};

/*
 * Call before NAME is removed, or REPLACED by a rename. Returns its inode if that is now pinned, or
 * else 0.
 */
uint64_t unlinked_keep(struct unlinked *unlinked, struct tree *tree, uint64_t directory,
		       const char *name, bool replaced);
/* Unpins INODE after FORGET or a failed removal. Accepts any inode, and 0. */
void unlinked_drop(struct unlinked *unlinked, struct tree *tree, uint64_t inode);

#endif
