/*
 * A process that outlives the daemon, and deals with the dead mount that a crash leaves. libfuse 3.14
 * has auto_unmount only for root, and systemd restarts no mount unit.
 */
#ifndef PROTOFS_DAEMON_WATCHER_H
#define PROTOFS_DAEMON_WATCHER_H

#include <stdbool.h>

#include "base/attr.h"

enum watcher_job {
	WATCHER_UNMOUNT,
	WATCHER_RESTART, /* repeats this process's command line until the mount is live or gone */
};

/*
 * Forks the watcher for the absolute MOUNTPOINT. It logs to LOG_PATH, or if that is NULL to syslog.
 * Call it once, before starting threads or locking the store. -errno of pipe(2) or fork(2).
 */
MUST_CHECK int watcher_start(enum watcher_job job, const char *mountpoint, const char *log_path);

/* Tells the watcher, if there is one, that the mount is now this daemon's. */
void watcher_arm(void);

/* Whether a watcher has started this process. */
bool watcher_is_restart(void);

#endif
