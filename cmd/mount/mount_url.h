/* `protofs mount URL MNT`: the steps before the mount, which find or create the local store. */
#ifndef PROTOFS_CMD_MOUNT_MOUNT_URL_H
#define PROTOFS_CMD_MOUNT_MOUNT_URL_H

#include "base/attr.h"
#include "base/reterr.h"

struct mount;
struct settings;

/* Sets `store`, which may not exist yet, and the option `cloud`. -EINVAL options conflict. */
MUST_CHECK int mount_url_locate(struct mount *mount, struct reterr *err);

/*
 * Creates the store if there is none: a new one for an empty cloud, else a clone. A clone is
 * mounted as a read replica unless it takes over. The process must be single-threaded.
 */
MUST_CHECK int mount_url_prepare(struct mount *mount, struct reterr *err);

struct mount_replacement {
	const struct mount *mount;
	struct settings *settings; /* of the store that is replaced */
};

/* The callback CLONE of struct acquire, for a struct mount_replacement. */
MUST_CHECK int mount_url_clone(const void *arg, const char *path, struct reterr *err);

#endif
