/* Runs an operation of fs/call/call.h on a target, mounted or not. */
#ifndef PROTOFS_ADMIN_TARGET_CALL_H
#define PROTOFS_ADMIN_TARGET_CALL_H

#include "admin/target/target.h"
#include "fs/call/call.h"

/*
 * Every failure sets CALL's error. -ECANCELED an unmount or a role change has left the outcome unknown;
 * -ENOSYS the daemon is too old; -EACCES and -EROFS as the row's permission says.
 */
[[nodiscard]] int target_call(struct target *target, struct call *call);

/* As bookmark_add() and bookmark_find(). -ENODATA: the target keeps none, or not for this user. */
[[nodiscard]] int target_bookmark_add(struct target *target, uint64_t previous, uint64_t *ret);
[[nodiscard]] int target_bookmark_find(struct target *target, uint64_t bookmark);

/* ---- For the implementations of target_ops.call ---- */

[[nodiscard]] int target_direct_call(struct target *target, struct call *call);
[[nodiscard]] int target_mount_call(struct target *target, struct call *call);
/* As call_host.any_tree. */
[[nodiscard]] int target_direct_any_tree(struct target *target, struct tree **ret);
/* As call_host.collect. It also takes a damaged tree, and closes it. */
[[nodiscard]] int target_direct_collect(struct target *target, struct collection *run,
					struct call *call);
/* Explains a failure R of the mount itself. */
int target_call_refused(struct target *target, int r, struct call *call);

#endif
