/*
 * The one path of a change of the tree. A view describes the change as an update, and submits it:
 *
 *	update_submit() ---------------------------------------> update_apply() -> tree_apply()
 *	     |  writers=any                                           ^
 *	     +-> send_update() -> the leader -> tree_update() --------+
 *
 * An update that is not sent has no registration and no receipt, and is durable after the next sync.
 */
#ifndef PROTOFS_FS_UPDATE_SUBMIT_H
#define PROTOFS_FS_UPDATE_SUBMIT_H

#include "fs/core/view.h"
#include "tree/update/apply.h"

/*
 * Makes a change of the tree's node ID, or of its entries. RET may be nullptr. Fails as tree_apply() or
 * acl_guard_admit(), and if the update is sent, as client_update().
 */
[[nodiscard]] int update_submit(struct fs_request *request, uint64_t id,
				const struct update *update, struct update_result *ret);
/* The same for an UPDATE_WRITE through the request's open file, which has HANDLE and FLAGS. */
[[nodiscard]] int update_submit_write(struct fs_request *request, uint64_t handle, int flags,
				      const struct update *write);
/* As update_submit(), but never sends it. The mount must not be a follower. */
[[nodiscard]] int update_submit_here(struct fs_request *request, uint64_t id,
				     const struct update *update, struct update_result *ret);

/* As tree_apply(), with what the mount adds: the guard against ACLs, and the rules of records. */
[[nodiscard]] int update_apply(struct fs *fs, struct update_run *run,
			       const struct remote_caller *caller, struct reterr *err);

#endif
