/*
 * The option fence_programs. When a leader steps down, all working directories below the top become
 * stale (core/node/revoked.h). That is not enough: PostgreSQL opens its control file by absolute path,
 * and would overwrite it at shutdown. A process whose working directory is stale, or in the mount
 * of a dead daemon, may therefore modify no file by any path. Children inherit the fence, and `cd`
 * lifts it.
 */
#ifndef PROTOFS_FS_FENCE_H
#define PROTOFS_FS_FENCE_H

#include "fs/core/view.h"

/* -EPERM: OPTIONS enable fencing, but the daemon cannot see its callers' working directories. */
MUST_CHECK int fence_check_options(const struct fs_options *options, struct reterr *err);

/* Call before REQUEST modifies a file or opens it for writing. -ESTALE: the caller is fenced. */
MUST_CHECK int fence_check(struct fs_request *request);

#endif
