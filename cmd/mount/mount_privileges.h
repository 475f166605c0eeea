/* Device nodes and set-id programs, which work only if root asks for them. */
#ifndef PROTOFS_CMD_MOUNT_MOUNT_PRIVILEGES_H
#define PROTOFS_CMD_MOUNT_MOUNT_PRIVILEGES_H

#include "cmd/mount/mount.h"

/* Adds dev and suid to the options for FUSE where they apply, and warns where they cannot. */
MUST_CHECK int mount_privileges_apply(struct mount *mount);

#endif
