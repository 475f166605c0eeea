/*
 * With writers=any, keeps a request from seeing files as they were before an acknowledged change
 * (docs/internals/writers.md).
 */
#ifndef PROTOFS_FS_SHARED_ROLE_READ_LEASE_H
#define PROTOFS_FS_SHARED_ROLE_READ_LEASE_H

#include "fs/core/core.h"

/*
 * dispatch_ops for a cluster member: a read first waits for a read lease, and for the replay. Only
 * a member serves file locks.
 */
void read_lease_operations(struct fuse_lowlevel_ops *ret);

#endif
