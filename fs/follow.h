/* Updates a follower's views in the background. Notifications during an update are coalesced. */
#ifndef PROTOFS_FS_FOLLOW_H
#define PROTOFS_FS_FOLLOW_H

struct fs;

/* Starts the worker fs.follower, after all modules. Fails as periodic_start(). */
[[nodiscard]] int follow_start(struct fs *fs);

#endif
