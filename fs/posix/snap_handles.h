/*
 * The handles through which a mount reads snapshots. Each has a slot, and a node id consists of the
 * slot and an inode. The slot derives from the snapshot's number, so NFS file handles survive a
 * remount. Only the most recently used handles keep their trees open.
 *
 * The slot of a deleted snapshot is reused once its files are closed and 16,384 more slots have
 * been freed. The generation of a node distinguishes the two snapshots for the kernel.
 *
 * Thread-safe. LIVE is the tree of the current role.
 */
#ifndef PROTOFS_FS_POSIX_SNAP_HANDLES_H
#define PROTOFS_FS_POSIX_SNAP_HANDLES_H

#include "tree/tree.h"

struct snap_handles;

struct snap_handle {
	uint32_t slot;
	struct tree_snapshot snapshot;
	struct tree *tree; /* valid until snap_handle_put() */
};

[[nodiscard]] int snap_handles_new(struct snap_handles **ret);
void snap_handles_free(struct snap_handles *handles); /* accepts nullptr */
/* Closes all trees at the end of a role. The slots stay, so that readers continue in the next. */
void snap_handles_suspend(struct snap_handles *handles);
/* Whether any request has accessed a snapshot, so that the kernel may have cached their names. */
bool snap_handles_are_used(const struct snap_handles *handles);

/* Both take a reference. -ENOSPC: no slot is free. -ESTALE: SLOT has no snapshot. */
[[nodiscard]] int snap_handle_of(struct snap_handles *handles, struct tree *live,
				 const struct tree_snapshot *snapshot, struct snap_handle **ret);
[[nodiscard]] int snap_handle_of_slot(struct snap_handles *handles, struct tree *live,
				      uint32_t slot, struct snap_handle **ret);
/* Drops it. Returns R, the result of the operation, or -ESTALE if the snapshot has been deleted. */
[[nodiscard]] int snap_handle_put(struct snap_handles *handles, struct tree *live,
				  struct snap_handle *handle, int r);

/* An open file keeps its slot from being reused. -ESTALE. */
[[nodiscard]] int snap_slot_pin(struct snap_handles *handles, uint32_t slot);
void snap_slot_unpin(struct snap_handles *handles, uint32_t slot);
/* Whether a file of SNAPSHOT is open, or was some seconds ago, as between two files of a copy. */
bool snap_handles_is_read(struct snap_handles *handles, const struct tree_snapshot *snapshot);

#endif
