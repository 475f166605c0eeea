/*
 * The option fence_programs. When a member stops writing, all working directories below the top become stale (retired.h). That is
 * not enough: PostgreSQL opens its control file by the full path, and would overwrite it at its shutdown. So a process whose working
 * directory is stale cannot change any ordinary file, by whatever path. Its children inherit that, and `cd` ends it. The same holds
 * for a working directory in the mount of a daemon that has ended.
 */
#ifndef PROTOFS_FS_FENCE_H
#define PROTOFS_FS_FENCE_H

#include "fs/core/view.h"

/* -EPERM: OPTIONS ask for the fence, and this process may not look at the working directories of its callers. */
MUST_CHECK int fence_check_options(const struct fs_options *options, struct reterr *err);

/* REQUEST is to change something, or to open it for that. -ESTALE: its process is fenced. */
MUST_CHECK int fence_check(struct fs_request *request);

#endif
