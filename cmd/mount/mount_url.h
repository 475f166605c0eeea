/* `protofs mount URL MNT`: the steps before the mount, which find or create the local store. */
#ifndef PROTOFS_CMD_MOUNT_MOUNT_URL_H
#define PROTOFS_CMD_MOUNT_MOUNT_URL_H

#include "base/attr.h"
#include "base/reterr.h"
#include "store/attach/acquire.h"

struct mount;

/* Sets `store`, which may not exist yet, and the option `cloud`. -EINVAL options conflict. */
MUST_CHECK int mount_url_locate(struct mount *mount, struct reterr *err);

/*
 * Creates the store if there is none: a new one for an empty cloud, else a clone. A clone is
 * mounted as a read replica unless it takes over. The process must be single-threaded.
 */
MUST_CHECK int mount_url_prepare(struct mount *mount, struct reterr *err);

/* How MOUNT acquires its bucket. A replacement of its store is cloned with SETTINGS. */
struct acquire mount_url_acquire(const struct mount *mount, struct settings *settings);
/* As realpath(3), but the last component need not exist. */
MUST_CHECK int mount_url_resolve_store(const char *path, char **ret, struct reterr *err);

#endif
