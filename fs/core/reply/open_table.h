/*
 * The open-file table of a mount that outlives its engine. The engine is reopened at each role
 * change, and when a full disk has space again. The kernel's handles point into this table, which
 * holds the views' handles.
 *
 * After a role change, an open file continues if its view can resume it. Otherwise it is stale, and
 * everything but locking and closing fails with ESTALE. A file opened on a former leader becomes
 * read-only, because its changes may be lost. A database file becomes stale and its node id is
 * revoked (revoked.h); with fence_programs, all files do.
 *
 * Thread-safe; the mutex is a leaf. Other mounts have no table. There, handles only differ from file
 * to file, which flock(2) relies on.
 */
#ifndef PROTOFS_FS_CORE_REPLY_OPEN_TABLE_H
#define PROTOFS_FS_CORE_REPLY_OPEN_TABLE_H

#include "fs/core/handle_list.h"
#include "fs/core/view.h"

/* The destructor for the table's handle_list. */
void open_table_free_file(struct handle_link *link);

/*
 * Records that node ID was opened with FLAGS, and replaces the view's HANDLE by the kernel's.
 * A directory has O_DIRECTORY. Fails as revoked_open() does.
 */
[[nodiscard]] int open_table_add(struct fs *fs, uint64_t id, int flags, uint64_t ticket,
				 uint64_t *handle);

/* The next three functions replace the kernel's HANDLE by the view's. */

/* -ESTALE, and ERR says why. */
[[nodiscard]] int open_table_use(const struct fs *fs, uint64_t *handle, struct reterr *err);
/* The same for a change or an fsync. */
[[nodiscard]] int open_table_change(const struct fs *fs, uint64_t *handle, struct reterr *err);
/*
 * Removes a closed file, and its locks. Returns false if it was stale, in which case its view has
 * nothing to release.
 */
bool open_table_remove(struct fs *fs, uint64_t *handle);

/* Call at the RELEASE of the kernel's HANDLE, which shows that its open has dropped the stale pages. */
void open_table_confirm(struct fs *fs, uint64_t handle);

/* Whether the kernel's HANDLE was opened for a change. False without a table. */
bool open_table_is_writer(const struct fs *fs, uint64_t handle);

/* The flags of the open that returned the kernel's HANDLE. 0 without a table. */
int open_table_flags(const struct fs *fs, uint64_t handle);

/* Records and tells that a FLUSH of the kernel's HANDLE concerns no view, and so never fails. */
void open_table_flush_only_locks(uint64_t handle);
bool open_table_flushes_only_locks(const struct fs *fs, uint64_t handle);

/*
 * Whether HANDLE is a revoked WAL index of SQLite. That file is mapped, so a failed read would
 * raise SIGBUS. Zeros make SQLite consult its other files, which return an error.
 */
bool open_table_reads_zeros(const struct fs *fs, uint64_t handle);

/*
 * Call after the views have started for a new role, before any request. WROTE: the previous role
 * was leader. UPDATES_RESUME: with writers=any, no change of an ordinary file can have been lost.
 */
void open_table_resume(struct fs *fs, bool wrote, bool updates_resume);
/* Invalidates the page cache of files from earlier roles. Blocks, as fs_invalidate_data() does. */
void open_table_invalidate(struct fs *fs);

#endif
