/*
 * Pins inodes that have lost their last link until the kernel forgets them. They can be in use
 * without an OPEN: by a bind mount, by O_PATH, as a FIFO or a working directory, or by a path walk
 * that races with the removal.
 *
 * Thread-safe. The mutex is a leaf.
 */
#ifndef PROTOFS_FS_CORE_NODE_UNLINKED_H
#define PROTOFS_FS_CORE_NODE_UNLINKED_H

#include <stdatomic.h>
#include <stdint.h>
#include <sys/queue.h>

#include "base/hash_table.h"
#include "base/lock.h"

struct fuse_session;
struct tree;

struct unlinked {
	struct mutex lock;   /* protects the fields below */
	atomic_size_t count; /* also read without the lock; bounded by the kernel's inode cache */
	struct hash_table by_inode;
	LIST_HEAD(unlinked_pins, unlinked_pin) pins; /* newest first */
	pthread_cond_t dropped;
};

void unlinked_init(struct unlinked *unlinked);
void unlinked_done(struct unlinked *unlinked);

/* Call before the last name of the tree's node ID is removed. */
[[nodiscard]] int unlinked_keep(struct unlinked *unlinked, struct tree *tree, uint64_t id);
/* Unpins ID after FORGET or a failed removal. Accepts any node of the tree. */
void unlinked_drop(struct unlinked *unlinked, struct tree *tree, uint64_t id);
/* After the last request of a role. */
void unlinked_drop_all(struct unlinked *unlinked, struct tree *tree);

/*
 * Later requests can overtake a FORGET, but must find the space of a removed file free. This asks
 * the kernel about the newest pins, and drops those that it has forgotten.
 */
void unlinked_settle(struct unlinked *unlinked, struct tree *tree, struct fuse_session *session);

#endif
