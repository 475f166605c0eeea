/* What a mount needs when nobody attends it: the options `guard` and `restart`, and their defaults. */
#ifndef PROTOFS_CMD_MOUNT_MOUNT_BOOT_H
#define PROTOFS_CMD_MOUNT_MOUNT_BOOT_H

#include "base/attr.h"
#include "base/reterr.h"

struct mount;

/*
 * Turns both options on for a mountpoint of fstab, and guards it. Call it first, so that a mount that
 * fails leaves the guard, too. -EINVAL: `restart` cannot work.
 */
MUST_CHECK int mount_boot_prepare(struct mount *mount, struct reterr *err);

/*
 * Makes a restart continue the first mount: a property that was set since then outranks its option.
 * Every mount calls it once its settings are resolved. -ENOMEM.
 */
MUST_CHECK int mount_boot_resume(struct mount *mount);

/* Warns if the mount needs the network, and its line in fstab does not say so. */
void mount_boot_warn(const struct mount *mount);

#endif
