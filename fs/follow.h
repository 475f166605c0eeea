/*
 * A mount whose store copies what another member of a cluster writes: a thread brings the views up to date when something
 * has come. All that comes meanwhile is one update.
 */
#ifndef PROTOFS_FS_FOLLOW_H
#define PROTOFS_FS_FOLLOW_H

#include "base/attr.h"

struct follower;
struct fs;

/* FS has all its modules. -ENOMEM; -EAGAIN there can be no further thread. */
MUST_CHECK int follower_new(struct fs *fs, struct follower **ret);
/* On return no update runs any more, though it can still be woken. Both accept NULL. */
void follower_end(struct follower *follower);
void follower_free(struct follower *follower);
/* Something has come. Returns at once. */
void follower_wake(struct follower *follower);

#endif
