/*
 * Replies to requests. Only this module turns -errno into a reply and records the cause of an
 * error. Each function ends REQUEST: its node is released, and its libfuse request must not be used
 * again.
 */
#ifndef PROTOFS_FS_CORE_REPLY_REPLY_H
#define PROTOFS_FS_CORE_REPLY_REPLY_H

#include "fs/core/core.h"

/* Converts ENTRY for libfuse. */
struct fuse_entry_param entry_param(const struct fs *fs, const struct entry *entry);

/* RESULT is 0 for success, or -errno. */
void reply_error(struct fs_request *request, int result);
/* Sets RET to what the mount knows about a RESULT for which the operation gave no cause, if anything. */
void reply_explain(struct fs_request *request, int result, struct reterr *ret);

/*
 * Replies for successful operations. False means that the reply was not delivered, and that
 * anything opened for it must be released.
 */
bool reply_entry(struct fs_request *request, const struct entry *entry);
void reply_attr(struct fs_request *request, const struct entry *entry);
bool reply_open(struct fs_request *request, const struct opened *opened, int flags);
/* NAME is nullptr if the file has none. */
bool reply_create(struct fs_request *request, const char *name, struct entry *entry,
		  const struct opened *opened, int flags);
bool reply_data(struct fs_request *request, const void *data, size_t size);
void reply_written(struct fs_request *request, size_t size);
void reply_offset(struct fs_request *request, uint64_t offset); /* of lseek */
void reply_lock(struct fs_request *request, const struct flock *lock);
void reply_ioctl(struct fs_request *request, const void *data, size_t size);
void reply_statfs(struct fs_request *request, const struct statvfs *statfs);
/* Replies with VALUE, or with its size alone if SIZE is 0. Replies ERANGE if SIZE is too small. */
void reply_xattr(struct fs_request *request, const struct buf *value, size_t size);

/* Ends REQUEST without a reply, so that dispatch_begin() can take it again. False: it was interrupted. */
[[nodiscard]] bool reply_pass_on(struct fs_request *request);

#endif
