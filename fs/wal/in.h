/* wal/in/: the staging directory through which copied segments are restored. */
#ifndef PROTOFS_FS_WAL_IN_H
#define PROTOFS_FS_WAL_IN_H

#include <stddef.h>

#include "base/attr.h"

struct fs;
struct fs_request;
struct uuid;

/*
 * Imports the staged segment UUID without requiring a .sum; a staged .sum must still match. -ENOENT
 * no copy; -EBUSY still open for writing; -EBADMSG, -EEXIST and engine_import()'s errors. May
 * block.
 */
MUST_CHECK int wal_in_accept(struct fs_request *request, const struct uuid *uuid);

/* The number of staged files. */
size_t wal_in_count(const struct fs *fs);

#endif
