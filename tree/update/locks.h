/*
 * The file locks of a cluster with writers=any (docs/internals/writers.md). One item per file has
 * the locks of all mounts. Their owner is the mount's registration (update.h), since each mount
 * settles the conflicts among its own processes.
 *
 *  1. No two locks in an item conflict.
 *  2. A lock is void once its registration has ended. No function below shows a void lock.
 *  3. A mount replaces all its locks on a file at once, so repeating that does no harm.
 *  4. The items belong to object 0. They are no change of the files, and no rollback restores them.
 */
#ifndef PROTOFS_TREE_UPDATE_LOCKS_H
#define PROTOFS_TREE_UPDATE_LOCKS_H

#include "tree/update/lock_set.h"
#include "tree/update/update.h"

constexpr int TREE_LOCKS_MAX = 128; /* on one file */

/* The FLAGS of UPDATE_LOCKS. */
constexpr int TREE_LOCKS_TEST = 1; /* only looks for a conflict */
constexpr int TREE_LOCKS_ASK =
	2; /* the holder of a conflicting lock may just have closed its file */
constexpr int TREE_LOCKS_ANSWER = 4; /* these locks are the answer to all questions so far */

/* Whether all members answer questions, so that a mount may keep a lock. */
bool tree_locks_can_ask(struct tree *tree);
/* What a watcher gets as the member of a question or answer. */
uint32_t tree_locks_signal_of(uint32_t node);

/*
 * Implements UPDATE_LOCKS. If a lock of a silent member is in the way, first ends that member's
 * registration. A release succeeds on a full disk. -EAGAIN: a conflict; -ENOLCK: too many locks.
 * -EINPROGRESS: a conflict, about which the holder has got a *question*. That happens for a kept lock, and
 * with TREE_LOCKS_ASK. Questions and answers are tombstones, which only a watcher sees (tree/watch.h).
 */
[[nodiscard]] int tree_locks_update(struct tree *tree, const struct update_sender *sender,
				    const struct update *update);

/* Fills the empty RET. Also on a follower. */
[[nodiscard]] int tree_locks_of(struct tree *tree, uint64_t inode, struct lock_set *ret);
/* Calls FN for each lock, by rising inode, until it returns false. */
typedef bool tree_lock_fn(void *arg, uint64_t inode, const struct file_lock *lock);
[[nodiscard]] int tree_locks_each(struct tree *tree, tree_lock_fn *fn, void *arg);
/* Deletes the void locks. */
[[nodiscard]] int tree_locks_sweep(struct tree *tree);

#endif
