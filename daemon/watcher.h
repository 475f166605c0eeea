/*
 * A process that outlives the daemon, and deals with what a crash leaves. Every mount has one, because only
 * another process can free a killed daemon that waits for its own mount (process/killed.h). libfuse 3.14
 * has auto_unmount only for root, and systemd restarts no mount unit.
 */
#ifndef PROTOFS_DAEMON_WATCHER_H
#define PROTOFS_DAEMON_WATCHER_H

struct options;
struct settings;

/*
 * Forks the watcher for the absolute MOUNTPOINT. With auto_unmount in OPTIONS it unmounts a dead mount.
 * With restart, it repeats this process's command line until the mount is live or gone.
 * Call it once, before starting threads or locking the store. -errno of pipe(2) or fork(2).
 */
[[nodiscard]] int watcher_start(const char *mountpoint, const struct options *options);

/* Tells the watcher that the mount is now this daemon's. */
void watcher_arm(void);
/* After the unmount. Ends and reaps a watcher that has nothing left to do. */
void watcher_stop(void);

/* Whether a watcher has started this process. */
bool watcher_is_restart(void);
/* Unsets the options of this machine that `config set` has outranked before a restart. */
void watcher_drop_outranked(struct settings *given);

#endif
