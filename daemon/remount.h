/* `mount -o remount,...`: changes the flags of an existing mount. */
#ifndef PROTOFS_DAEMON_REMOUNT_H
#define PROTOFS_DAEMON_REMOUNT_H

#include "base/attr.h"
#include "base/reterr.h"

struct options;

/*
 * Applies ro or rw, noexec, noatime and sync from OPTIONS to the absolute MOUNTPOINT, and
 * ignores the other options. After ro, all earlier writes are durable. -ENOENT: not mounted;
 * -EPERM: requires root; -EROFS: the store itself is read-only.
 */
MUST_CHECK int remount(const char *mountpoint, const struct options *options, struct reterr *err);

#endif
