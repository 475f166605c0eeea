/* Syncs, inspects and removes directories. Errors are -errno. See base/io.h for whole files. */
#ifndef PROTOFS_PROCESS_IO_H
#define PROTOFS_PROCESS_IO_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/attr.h"
#include "base/io.h"

/* Syncs the directory that contains PATH. */
MUST_CHECK int io_sync_parent(const char *path);

/* 1 if the directory PATH has no entries, 0 if it has. -ENOENT, -ENOTDIR. */
MUST_CHECK int io_dir_is_empty(const char *path);

/* Removes PATH recursively, within one filesystem. Ignores errors. */
void io_remove_tree(const char *path);

/* Aligned for direct I/O; released by free(3). NULL without memory. */
void *io_alloc(size_t size);

#endif
