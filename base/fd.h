/* File descriptor I/O that resumes after EINTR and short transfers. Errors are -errno. */
#ifndef PROTOFS_BASE_FD_H
#define PROTOFS_BASE_FD_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/attr.h"

/* For CLEANUP: closes *FD unless it is negative, and makes it -1. */
void fd_close(int *fd);
/* Transfers ownership: returns *FD and sets it to -1. */
[[nodiscard]] int fd_take(int *fd);

/* Fewer than SIZE bytes only at the end of the file. */
[[nodiscard]] int fd_read_at(int fd, void *data, size_t size, uint64_t offset, size_t *ret);
/* Writes all of DATA at the file position. -EIO if a write makes no progress. */
[[nodiscard]] int fd_write(int fd, const void *data, size_t size);
/* Writes the whole file FROM at the file position of TO. */
[[nodiscard]] int fd_copy(int from, int to);

/*
 * Gives FD, newly created below DIR_FD, the directory's owner, so that root does not lock that user
 * out. Succeeds also where chown is unsupported.
 */
[[nodiscard]] int fd_give_to_owner(int fd, int dir_fd);
/* The same for an owner that root has chosen (base/os/file_owner.h). */
[[nodiscard]] int fd_give(int fd, uid_t uid, gid_t gid);

#endif
