/*
 * Inodes of the tree that have lost their last name, and that programs may use without an OPEN: the kernel opens pipes, sockets and
 * devices by itself, and a working directory is not open at all. They stay until the kernel forgets them.
 *
 * Thread-safe. The mutex is a leaf.
 */
#ifndef PROTOFS_FS_CORE_UNLINKED_H
#define PROTOFS_FS_CORE_UNLINKED_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct tree;

enum { UNLINKED_MAX = 1024 }; /* further ones go at once */

struct unlinked {
	pthread_mutex_t lock; /* of all below */
	atomic_uint count;
	uint64_t inodes[UNLINKED_MAX];
};

/* NAME is about to be removed or replaced. Returns its inode if that is kept now, or 0. */
uint64_t unlinked_keep(struct unlinked *unlinked, struct tree *tree, uint64_t directory,
		       const char *name, bool replaced);
/* The kernel has forgotten INODE, or it keeps its name after all. Accepts any inode, and 0. */
void unlinked_drop(struct unlinked *unlinked, struct tree *tree, uint64_t inode);

#endif
