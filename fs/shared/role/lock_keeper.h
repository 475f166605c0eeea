/* With writers=any, tidies up after the file locks (shared/locks.h). */
#ifndef PROTOFS_FS_SHARED_ROLE_LOCK_KEEPER_H
#define PROTOFS_FS_SHARED_ROLE_LOCK_KEEPER_H

#include "fs/core/core.h"

/* One thread of each role calls this at least once a second. May wait for a leader. */
void lock_keeper_run(struct fs *fs);

#endif
