/*
 * The life cycle of a mount's client and buffers (shared/client.h), which exist if the mount
 * began with writers=any. Every function accepts a mount without them.
 */
#ifndef PROTOFS_FS_SHARED_ROLE_WRITERS_H
#define PROTOFS_FS_SHARED_ROLE_WRITERS_H

#include "fs/core/core.h"

/* After the views of a role have started. In the first role, it decides the mount's mode. */
[[nodiscard]] int writers_begin_role(struct fs *fs, bool is_first);
/* As workers_options.drain and .repeated. */
void writers_drain(void *fs);
void writers_repeated(void *fs, uint64_t unique);
/* Cancels the waits of the role. Call it before those of the cluster are cancelled. */
void writers_stop(struct fs *fs);
/* After the last request of a role. Idempotent. */
/* Before the session is destroyed: no thread of the role uses it afterwards. */
void writers_end_session(struct fs *fs);
void writers_end_role(struct fs *fs);
/* Before the next role begins. Returns whether open files may go on writing. */
bool writers_resume(struct fs *fs);
void writers_free(struct fs *fs);

#endif
