/* Updates a follower's views in the background. Notifications during an update are coalesced. */
#ifndef PROTOFS_FS_FOLLOW_H
#define PROTOFS_FS_FOLLOW_H

#include "base/attr.h"

struct follower;
struct fs;

/* All modules of FS must have started. -ENOMEM; -EAGAIN: no thread can be created. */
MUST_CHECK int follower_new(struct fs *fs, struct follower **ret);
/* Stops the thread; follower_wake() stays safe until follower_free(). Both accept NULL. */
void follower_end(struct follower *follower);
void follower_free(struct follower *follower);
/* Signals that replicated data has arrived. Does not block. */
void follower_wake(struct follower *follower);

#endif
