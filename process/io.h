/* Directories: made durable, looked into, removed. Errors: -errno. base/io.h reads and replaces whole files. */
#ifndef PROTOFS_PROCESS_IO_H
#define PROTOFS_PROCESS_IO_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/attr.h"
#include "base/io.h"

/* Makes the directory durable that holds PATH. */
MUST_CHECK int io_sync_parent(const char *path);

/* 1 if the directory PATH has no entries, 0 if it has. -ENOENT, -ENOTDIR. */
MUST_CHECK int io_dir_is_empty(const char *path);

/* Removes PATH with all that is below it, on this filesystem, as far as it can. */
void io_remove_tree(const char *path);

/* Aligned for direct I/O; released by free(3). NULL without memory. */
void *io_alloc(size_t size);

#endif
