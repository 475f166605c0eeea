/*
 * With writers=any, collects the consecutive writes or appends to a file, so that they become one update
 * (client.h). A buffer is sent when its file is read, synced or closed, when it is full, and within
 * a second. Buffers last as long as the mount, and keep their bytes until the leader has replied.
 *
 * A write that fails after it was buffered is reported to .ctl/errors, and to each *writer*: an open
 * file of its inode. It fails their next write, and each close until an fsync has failed too. A close
 * leaves the error in place, since a child that exits closes its parent's files. The file is also marked as
 * incomplete (incomplete.h).
 *
 * Functions that take a request may block it, and fail with -ECANCELED or -EINTR as client_update() does.
 *
 * Thread-safe. The mutex is a leaf.
 */
#ifndef PROTOFS_FS_SHARED_BUFFERS_H
#define PROTOFS_FS_SHARED_BUFFERS_H

#include "fs/core/view.h"
#include "tree/update/update.h"

struct buffers;

constexpr int BUFFERS_BYPASSED = 1; /* the caller must send its update itself */

[[nodiscard]] int buffers_new(struct buffers **ret);
void buffers_free(struct buffers *buffers); /* accepts nullptr */

/* Adds a writer of INODE, whose handle is RET. -ENOMEM. */
[[nodiscard]] int buffers_add_writer(struct buffers *buffers, uint64_t inode, uint64_t *ret);
void buffers_remove_writer(struct buffers *buffers, uint64_t writer); /* accepts 0 */

/* Copies the write or append, or returns BUFFERS_BYPASSED once all earlier ones to its file are sent. */
[[nodiscard]] int buffers_write(struct fs_request *request, uint64_t writer,
				const struct update *write);
/* The same for a write that must not be buffered. */
[[nodiscard]] int buffers_bypass(struct fs_request *request, uint64_t writer);
/* Sends the UPDATE_SET together with the buffer of its file, or returns BUFFERS_BYPASSED. */
[[nodiscard]] int buffers_carry(struct fs_request *request, const struct update *set);

/* Send the earlier writes to INODE, or to all files. Their errors stay for the writers. Any mount. */
[[nodiscard]] int buffers_drain(struct fs_request *request, uint64_t inode);
[[nodiscard]] int buffers_drain_all(struct fs_request *request);
/* As buffers_drain() for the request's file, and returns the error of WRITER, which may be 0. */
[[nodiscard]] int buffers_flush(struct fs_request *request, uint64_t writer);
[[nodiscard]] int buffers_close(struct fs_request *request, uint64_t writer);

/* Outside of a request: sends the buffers that are at least AGE_MS old. -ECANCELED. */
[[nodiscard]] int buffers_send(struct fs *fs, uint64_t age_ms);
/* After a role whose updates do not resume: drops all buffers, and reports that. */
void buffers_discard(struct fs *fs);

#endif
