/* What views need before they store names: the format features, and the guard against the collector. */
#ifndef PROTOFS_FS_CORE_FEATURES_H
#define PROTOFS_FS_CORE_FEATURES_H

#include "fs/collect/naming.h"
#include "fs/core/view.h"

/*
 * Closes the gates of the format FEATURES, as fs_properties.require. Call it without locks, in a
 * request that has blocked. -EROFS; -EPERM a member of the cluster needs an upgrade.
 */
[[nodiscard]] int fs_require_features(struct fs_request *request, uint64_t features);

/* Lives as long as FS. */
struct naming *fs_naming(struct fs *fs);

#endif
