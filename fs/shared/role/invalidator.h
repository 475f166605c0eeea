/* The two threads that run the jobs of fs/shared/grants.h. The functions do nothing without fs.grants. */
#ifndef PROTOFS_FS_SHARED_ROLE_INVALIDATOR_H
#define PROTOFS_FS_SHARED_ROLE_INVALIDATOR_H

#include "fs/core/core.h"

/* For one role of the member NODE. */
[[nodiscard]] int invalidator_start(struct fs *fs, uint32_t node);
/* Call before TREE becomes the mount's. */
void invalidator_watch(struct fs *fs, struct tree *tree);
/* The role is ending: revokes all grants, gives no more, and ends the waits at the gates. */
void invalidator_stop(struct fs *fs);
/* After that, and after notifier_stop(). */
void invalidator_join(struct fs *fs);

/* Call before the changes in the tree are acknowledged. */
void invalidator_settle(struct fs *fs);

#endif
