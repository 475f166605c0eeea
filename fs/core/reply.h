/*
 * The end of every request: the one place where -errno becomes the errno of a reply, and where the
 * reason of an error is recorded. Each function ends its call: the node is released, and REQUEST's
 * request must not be touched again.
 */
#ifndef PROTOFS_FS_CORE_REPLY_H
#define PROTOFS_FS_CORE_REPLY_H

#include "fs/core/core.h"

/* ENTRY as the kernel takes it. */
struct fuse_entry_param entry_param(const struct fs *fs, const struct entry *entry);

/* 0 answers "done"; an error is -errno. */
void reply_error(struct fs_request *request, int result);

/*
 * The others are for operations that succeeded. A false return: nobody heard of it (the caller was
 * interrupted), what was opened for it must be released.
 */
bool reply_entry(struct fs_request *request, const struct entry *entry);
void reply_attr(struct fs_request *request, const struct entry *entry);
bool reply_open(struct fs_request *request, const struct opened *opened, int flags);
bool reply_create(struct fs_request *request, const struct entry *entry,
		  const struct opened *opened, int flags);
bool reply_data(struct fs_request *request, const void *data, size_t size);
void reply_written(struct fs_request *request, size_t size);
void reply_offset(struct fs_request *request, uint64_t offset); /* of lseek */
void reply_statfs(struct fs_request *request, const struct statvfs *statfs);
/*
 * Of a value, or of its size only if the caller gave no room (SIZE 0). -ERANGE if it is too small.
 */
void reply_xattr(struct fs_request *request, const struct buf *value, size_t size);

#endif
