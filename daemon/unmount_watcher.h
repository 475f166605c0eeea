/*
 * auto_unmount: a process that outlives the daemon and removes the mount that a dead one leaves. libfuse's own does that for
 * root only, in 3.14.
 */
#ifndef PROTOFS_DAEMON_UNMOUNT_WATCHER_H
#define PROTOFS_DAEMON_UNMOUNT_WATCHER_H

#include "base/attr.h"

/*
 * Starts it for the absolute path MOUNTPOINT. Before any thread and before the store is opened, as it would hold that. It
 * ends by itself when this process has. -errno of pipe(2) and fork(2).
 */
MUST_CHECK int unmount_watcher_start(const char *mountpoint);

#endif
