/*
 * The open files and directories of a mount that outlives its engine: a member of a cluster opens the engine anew for each role,
 * and a provisional mount when its disk has room. So the kernel gets a handle of this table in the place of the view's own.
 *
 * When a role ends, an open file goes on if its view can resume it. Otherwise it is stale: it can be locked and closed, and all
 * else is ESTALE. A file that was open under a writer can only be read afterwards, as what it has changed may be lost.
 * If it is a database's, it is stale, and its node id is retired (retired.h). With fence_programs (fence.h), all ids of the tree are.
 *
 * Thread-safe. The table's mutex is a leaf. On other mounts there is no table, and handles pass as they are.
 */
#ifndef PROTOFS_FS_CORE_OPEN_TABLE_H
#define PROTOFS_FS_CORE_OPEN_TABLE_H

#include "fs/core/handle_list.h"
#include "fs/core/view.h"

/* For the table, which is a handle_list. */
void open_table_free_file(struct handle_link *link);

/* The node ID was opened with FLAGS. HANDLE is the view's, and then the kernel's. -ENOMEM. */
MUST_CHECK int open_table_add(struct fs *fs, uint64_t id, int flags, uint64_t *handle);

/* In the next three, HANDLE is the kernel's, and then the view's. */

/* -ESTALE, and ERR says why. */
MUST_CHECK int open_table_use(const struct fs *fs, uint64_t *handle, struct reterr *err);
/* The same for a change or an fsync. */
MUST_CHECK int open_table_change(const struct fs *fs, uint64_t *handle, struct reterr *err);
/* It is closed. False: it was stale, so that its view has nothing to release. */
bool open_table_remove(struct fs *fs, uint64_t *handle);

/*
 * The kernel's HANDLE is of a retired WAL index of SQLite. That file is mapped, so a read that fails would end the program with
 * SIGBUS. Zeros make SQLite turn to its other files, which give it an error.
 */
bool open_table_reads_zeros(const struct fs *fs, uint64_t handle);

/* The views have started for a new role, and no request is served yet. WROTE: the member was the writer before. */
void open_table_resume(struct fs *fs, bool wrote);
/* The kernel drops the bytes that it has of open files. Waits, as fs_forget_data(). */
void open_table_forget_data(struct fs *fs);

#endif
