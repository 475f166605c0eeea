/*
 * With writers=any, an update returns once a majority has it. With durability=cloud, a call that
 * promises durability then waits here, until the leader has uploaded all earlier updates.
 *
 * Concurrent callers share one UPDATE_SYNC. An outage of the bucket thus takes one slot of the client,
 * and delays no other change. Thread-safe. The mutex is a leaf.
 */
#ifndef PROTOFS_FS_SHARED_BUCKET_SYNC_H
#define PROTOFS_FS_SHARED_BUCKET_SYNC_H

#include "fs/core/view.h"

struct bucket_sync;

[[nodiscard]] int bucket_sync_new(struct bucket_sync **ret);
void bucket_sync_free(struct bucket_sync *sync); /* accepts nullptr */

/* Whether this mount sends updates, and has durability=cloud. */
bool bucket_sync_is_needed(const struct fs *fs);
/* Returns 0 at once unless that holds. Fails as client_update(). */
[[nodiscard]] int bucket_sync_wait(struct fs_request *request);

#endif
