/*
 * The file locks of a read replica, and of a cluster member that began without writers=any. They exclude
 * only this mount's processes. On a follower or replica, a shared lock also pins the file's state
 * (core/cluster/followed.h), and holds back the replay for a while, so that the pin does not break.
 *
 * Thread-safe. The functions for requests need fs.followed.
 */
#ifndef PROTOFS_FS_LOCAL_LOCKS_H
#define PROTOFS_FS_LOCAL_LOCKS_H

#include "fs/core/view.h"
#include "tree/update/lock_set.h"

/* As locks_set() and locks_test(). */
[[nodiscard]] int local_locks_set(struct fs_request *request, const struct file_lock *wanted,
				  bool waits);
void local_locks_test(struct fs_request *request, const struct file_lock *wanted,
		      struct file_lock *ret);

/* Bracket each replay of the follower thread. The first waits for the holders of shared locks. */
void local_locks_begin_replay(struct fs *fs);
void local_locks_end_replay(struct fs *fs);

#endif
