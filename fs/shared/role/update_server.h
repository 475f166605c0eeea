/* With writers=any, the leader's answers to the updates of all mounts, its own among them. */
#ifndef PROTOFS_FS_SHARED_ROLE_UPDATE_SERVER_H
#define PROTOFS_FS_SHARED_ROLE_UPDATE_SERVER_H

struct fs;

/* For a cluster member, after the views of a role have started. Does nothing on a follower. */
[[nodiscard]] int update_server_start(struct fs *fs);
/* Waits for the updates in progress. Idempotent. */
void update_server_stop(struct fs *fs);

#endif
