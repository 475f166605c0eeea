/*
 * With writers=any, keeps a request from seeing files as they were before an acknowledged change
 * (docs/internals/writers.md).
 */
#ifndef PROTOFS_FS_FRESH_H
#define PROTOFS_FS_FRESH_H

#include "fs/core/core.h"

/*
 * dispatch_ops for a cluster member: a read first waits for a read lease, and for the replay. Only
 * a member serves file locks.
 */
void fresh_operations(struct fuse_lowlevel_ops *ret);

#endif
