/*
 * Puts a mount in its place. A dead mount refuses all writes, so it stays until its successor has
 * recovered the store. Linux cannot swap two mounts, so the directory is guarded in between.
 */
#ifndef PROTOFS_DAEMON_MOUNTPOINT_H
#define PROTOFS_DAEMON_MOUNTPOINT_H

#include "base/reterr.h"

struct options;
struct serve;

enum mountpoint_state { MOUNTPOINT_VACANT, MOUNTPOINT_DEAD };

/* Returns the state of the canonical MOUNTPOINT. -EBUSY: a live daemon serves it. */
[[nodiscard]] int mountpoint_state(const char *mountpoint, struct reterr *err);

/* Removes a dead mount, if there is one. Errors as mountpoint_state(). */
[[nodiscard]] int mountpoint_clear(const char *mountpoint, struct reterr *err);

/* Mounts serve->fs, in place of any dead mount, sets serve->hidden, and applies the option guard. */
[[nodiscard]] int mountpoint_mount(struct serve *serve, struct reterr *err);

/* remount.c: `mount -o remount,...` changes the flags of an existing mount. */

/*
 * Applies ro or rw, noexec, noatime and sync from OPTIONS to the absolute MOUNTPOINT, and
 * ignores the other options. After ro, all earlier writes are durable. -ENOENT: not mounted;
 * -EPERM: requires root; -EROFS: the store itself is read-only.
 */
[[nodiscard]] int remount(const char *mountpoint, const struct options *options,
			  struct reterr *err);

#endif
