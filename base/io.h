/* Whole-file reads and crash-safe replacement, relative to a directory. Errors are -errno. */
#ifndef PROTOFS_BASE_IO_H
#define PROTOFS_BASE_IO_H

#include <dirent.h>
#include <stddef.h>
#include <sys/types.h>

#include "base/attr.h"

struct buf;

/* Appends the file NAME below AT (or AT_FDCWD) to BUF. -EFBIG beyond the buffer's limit. */
MUST_CHECK int io_read_file(int at, const char *name, struct buf *buf);

/* Replaces NAME below AT atomically and durably, by way of NAME.tmp, which is made with MODE. */
MUST_CHECK int io_replace_file(int at, const char *name, const void *data, size_t size,
			       mode_t mode);

/* Syncs the directory AT. */
MUST_CHECK int io_sync_dir(int at);

/* Opens the directory NAME below AT for readdir(3). On failure returns NULL and sets errno. */
DIR *io_open_dir(int at, const char *name);
/* For CLEANUP. */
void io_close_dir(DIR **directory);

#endif
