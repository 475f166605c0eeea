/*
 * Refuses what would corrupt a database in a cluster, and reports why. With writers=any, SQLite's WAL
 * mode and LMDB need the mapping token (shared/locks.h). PostgreSQL takes no lock, trusts a pid
 * file, and reopens its files by their paths, so stale descriptors do not stop it.
 */
#ifndef PROTOFS_FS_DATABASE_GUARD_H
#define PROTOFS_FS_DATABASE_GUARD_H

#include "fs/core/view.h"
#include "tree/update/lock_set.h"

/* The caller has got LOCK. If it is about to map the file without the token, reports that. */
void database_guard_note_lock(struct fs_request *request, const struct file_lock *lock);
/*
 * The caller is about to test or take LOCK. A reader of SQLite's WAL index needs the token too, but its
 * open with O_RDONLY has not asked for it. -ENODEV: another member has it, or this is a follower
 * without writers=any, or a replica. Fails as locks_set().
 */
[[nodiscard]] int database_guard_admit_reader(struct fs_request *request,
					      const struct file_lock *lock);

/* -EPERM: creating NAME with the open FLAGS would start a PostgreSQL that nothing fences. */
[[nodiscard]] int database_guard_create(struct fs_request *request, const char *name, int flags);
/* -EPERM: likewise with writers=leader, for DATA at the start of the file with the kernel's HANDLE. */
[[nodiscard]] int database_guard_write(struct fs_request *request, uint64_t handle,
				       const char *data, size_t size);
/* -EPERM: a starting PostgreSQL may be removing NAME, the pid file of a server on the leader. */
[[nodiscard]] int database_guard_remove(struct fs_request *request, const char *name);

#endif
