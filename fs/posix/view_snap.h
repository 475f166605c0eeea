/* snap/: read-only snapshots of the tree. */
#ifndef PROTOFS_FS_POSIX_VIEW_SNAP_H
#define PROTOFS_FS_POSIX_VIEW_SNAP_H

#include "fs/core/view.h"

/* Returns the node id of the parent of the request's directory. -ESTALE the snapshot was deleted. */
[[nodiscard]] int view_snap_parent(struct fs_request *request, uint64_t *ret);
/* See snap_schedule_prepare_stop(). */
void view_snap_prepare_stop(struct fs *fs, const struct remote_caller *caller);

/* The rest is for nodes of the kind NODE_SNAP_ATOMS. */

struct engine_root;
extern const struct view view_snapshot; /* of stored files */

/* Fills in the entry of the request's node, with the snapshot's time and the mount's owner. */
[[nodiscard]] int view_snap_entry(struct fs_request *request, mode_t mode, uint64_t size,
				  struct entry *ret);
/* As tree_snapshot_root(). */
[[nodiscard]] int view_snap_root(struct fs_request *request, struct engine_root *ret);

#endif
