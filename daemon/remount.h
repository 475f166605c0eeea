/* `mount -o remount,...`: other flags for a mount that is there. */
#ifndef PROTOFS_DAEMON_REMOUNT_H
#define PROTOFS_DAEMON_REMOUNT_H

#include "base/attr.h"
#include "base/reterr.h"

struct options;

/*
 * Gives the mount at MOUNTPOINT, which is absolute, the flags of OPTIONS: ro or rw, noexec, noatime, sync, dirsync. What else is
 * in them stays as it was. Made read-only, all that was written is durable on return.
 * -ENOENT nothing is mounted there; -EPERM only root may; -EROFS the daemon was started with ro.
 */
MUST_CHECK int remount(const char *mountpoint, const struct options *options, struct reterr *err);

#endif
