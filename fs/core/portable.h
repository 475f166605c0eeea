/*
 * The property `portable`: names in atoms/in are stored, and a copy of the mount holds only present
 * data. Once set, it stays set.
 */
#ifndef PROTOFS_FS_CORE_PORTABLE_H
#define PROTOFS_FS_CORE_PORTABLE_H

#include "fs/collect/naming.h"
#include "fs/core/view.h"

/* Takes no lock. Valid in every role, once the tree's module has started. */
bool fs_is_portable(const struct fs *fs);
/*
 * Sets the property durably, and blocks REQUEST unless it is set already. Call it without locks.
 * -EROFS; -EEXIST a file hides .protofs; -EPERM a member of the cluster needs an upgrade.
 */
MUST_CHECK int fs_make_portable(struct fs_request *request);
/* Call after the property may have been set another way: stores the names that are in memory. */
MUST_CHECK int fs_store_names(struct fs_request *request);
/*
 * Closes the gates of the format FEATURES, as fs_properties.require. Call it without locks, in a
 * request that has blocked. -EROFS; -EPERM a member of the cluster needs an upgrade.
 */
MUST_CHECK int fs_require_features(struct fs_request *request, uint64_t features);

/* Lives as long as FS. */
struct naming *fs_naming(struct fs *fs);

#endif
