/* Warns of options that are accepted, but cannot have an effect on this mount. */
#ifndef PROTOFS_CMD_MOUNT_MOUNT_UNUSED_H
#define PROTOFS_CMD_MOUNT_MOUNT_UNUSED_H

#include "cmd/mount/mount.h"

/* Unless MOUNT is a remount, its store and settings must be resolved. */
void mount_unused_warn(const struct mount *mount);

#endif
