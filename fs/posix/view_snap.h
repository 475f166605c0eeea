/* snap/: read-only snapshots of the tree. */
#ifndef PROTOFS_FS_POSIX_VIEW_SNAP_H
#define PROTOFS_FS_POSIX_VIEW_SNAP_H

#include "fs/core/view.h"

/* Returns the node id of the parent of the request's directory. -ESTALE the snapshot was deleted. */
MUST_CHECK int view_snap_parent(struct fs_request *request, uint64_t *ret);

#endif
