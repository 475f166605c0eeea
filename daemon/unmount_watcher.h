/* auto_unmount: removes the mount of a crashed daemon. libfuse 3.14 does so only for root. */
#ifndef PROTOFS_DAEMON_UNMOUNT_WATCHER_H
#define PROTOFS_DAEMON_UNMOUNT_WATCHER_H

#include "base/attr.h"

/*
 * Forks the watcher for the absolute MOUNTPOINT; it exits after this process. Call it before
 * starting threads or locking the store. -errno of pipe(2) or fork(2).
 */
MUST_CHECK int unmount_watcher_start(const char *mountpoint);

#endif
