/* `protofs mount URL MNT`: the steps before the mount, which find or create the local store. */
#ifndef PROTOFS_CMD_MOUNT_MOUNT_URL_H
#define PROTOFS_CMD_MOUNT_MOUNT_URL_H

#include "base/attr.h"
#include "base/reterr.h"

struct mount;

/* Sets `store`, which may not exist yet, and the option `cloud`. -EINVAL options conflict. */
MUST_CHECK int mount_url_locate(struct mount *mount, struct reterr *err);

/*
 * Creates the store if there is none: a new one for an empty cloud, else a clone. A clone is
 * mounted as a read replica unless it takes over. The process must be single-threaded.
 */
MUST_CHECK int mount_url_prepare(struct mount *mount, struct reterr *err);

/* In a child, once the settings are resolved: puts a new clone in the store's place. */
MUST_CHECK int mount_url_replace(struct mount *mount, struct reterr *err);
/* Explains that no_create forbids a claim of an empty bucket. Returns -ENOENT. */
int mount_url_refuse_creation(struct reterr *err);

#endif
