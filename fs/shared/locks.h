/*
 * File locks with writers=any (docs/internals/writers.md). A mount decides between its own processes
 * in its lock table, and *publishes* a summary of their locks on each file in the tree (tree/update/locks.h).
 *
 *  1. The tree covers each lock in the table, unless its registration has ended. So a lock is
 *     published before it is granted, and released before that is published.
 *  2. A lock is granted once the kernel has no page from before its publication (grants.h).
 *  3. A lock is granted only to a caller that will get the reply.
 *  4. A release never fails. If it cannot be published, the file is stale until a retry succeeds.
 *  5. Buffered writes, and the holder's mapped pages, are sent before a release is published, and under
 *     the lock's registration.
 *  6. A mount whose processes lock ranges of a file often *keeps* a lock on all of it, until another
 *     member asks or they pause. Their locks then need no update.
 *
 * The functions require fs->locks, and are thread-safe.
 */
#ifndef PROTOFS_FS_SHARED_LOCKS_H
#define PROTOFS_FS_SHARED_LOCKS_H

#include "fs/core/view.h"
#include "tree/update/lock_set.h"

constexpr int LOCKS_PER_FILE_MAX = 4096; /* on one mount */
constexpr int LOCK_WAITERS_MAX = 1000;   /* each occupies a worker */

/*
 * Sets or releases WANTED on the request's node. -EAGAIN: a conflict, unless it WAITS; -EINTR;
 * -ECANCELED: the role is ending; -ENOLCK: beyond a limit; -EIO: the mount has lost its locks.
 */
[[nodiscard]] int locks_set(struct fs_request *request, const struct file_lock *wanted, bool waits);
/* The same on node ID. */
[[nodiscard]] int locks_set_on(struct fs_request *request, uint64_t id,
			       const struct file_lock *wanted, bool waits);
/* Whether the owner of LOCK has one of its kind on the request's node. */
bool locks_has_owner(struct fs_request *request, const struct file_lock *lock);
/* Sets RET to a lock that excludes WANTED, or its mode to none. A lock of another member has no pid. */
[[nodiscard]] int locks_test(struct fs_request *request, const struct file_lock *wanted,
			     struct file_lock *ret);
/* A process closes HANDLE of the request's node: releases the POSIX locks of OWNER. Fails only to be postponed. */
[[nodiscard]] int locks_close(struct fs_request *request, uint64_t owner, uint64_t handle);

/* Takes the mapping token for the open file HANDLE of node ID. -EAGAIN: another member has it. */
[[nodiscard]] int locks_take_token(struct fs_request *request, uint64_t id, uint64_t handle);
/* Whether a process of another member has an exclusive lock on all of node ID. */
bool locks_is_taken(struct fs *fs, uint64_t id);
/* -EIO: another member has that or the token of the request's node, and this one neither: it must not store a mapped page. */
[[nodiscard]] int locks_check_mapper(struct fs_request *request);
/* The other member that has the token of the request's node, as far as this one knows, or 0. */
uint32_t locks_token_holder(struct fs_request *request);
/* Likewise, but confirmed by the leader, and also for an exclusive lock. Fails as client_update(). */
[[nodiscard]] int locks_find_user(struct fs_request *request, uint32_t *ret);
/* As locks_set(), for flock(2) on a record in the directory ID. OWNER is also its handle. */
[[nodiscard]] int locks_set_name(struct fs_request *request, uint64_t id, uint64_t name_hash,
				 uint64_t owner, bool is_exclusive, bool waits);

/* Releases the locks and the token of an open file that has ended. Does not block. */
void locks_forget_handle(struct fs *fs, uint64_t id, uint64_t handle);
/* Outside of a request: publishes node ID if it is stale. A worker may call it after its reply. */
void locks_settle(struct fs *fs, uint64_t id);
/* Likewise for all files, also to answer, and to end a kept lock. Returns the first error. */
[[nodiscard]] int locks_settle_all(struct fs *fs, bool *ret_owes_answer);

/* -EIO: processes hold locks that are void, and ERR names them. Does not wait for the leader. */
[[nodiscard]] int locks_check_lost(struct fs *fs, struct reterr *err);

#endif
