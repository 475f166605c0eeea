/* The thread that looks after the file locks of a mount with writers=any. */
#ifndef PROTOFS_FS_SHARED_ROLE_LOCK_KEEPER_H
#define PROTOFS_FS_SHARED_ROLE_LOCK_KEEPER_H

#include "fs/core/core.h"

/* For one role of the member NODE. Requires fs.locks. */
[[nodiscard]] int lock_keeper_start(struct fs *fs, uint32_t node);
/* Any mount. Call after its client has stopped. */
void lock_keeper_stop(struct fs *fs);

#endif
