/* With writers=any, brings this member's tree up to date (docs/internals/writers.md). */
#ifndef PROTOFS_FS_SHARED_REFRESH_H
#define PROTOFS_FS_SHARED_REFRESH_H

#include "fs/core/view.h"

bool refresh_has_lease(const struct fs *fs);
/* Read it before a replay, and store it in fs.replayed afterwards. Any mount. */
uint64_t refresh_arrivals(const struct fs *fs);
/* Replays all that has arrived. Both functions block REQUEST if they must. */
[[nodiscard]] int refresh_replay(struct fs_request *request);
[[nodiscard]] int refresh_replay_alone(struct fs *fs); /* outside of a request */
/* Waits for a read lease first. -EINTR; -ECANCELED: the role is ending. */
[[nodiscard]] int refresh_tree(struct fs_request *request);
/* Only the wait, for a REQUEST that is already blocked. */
[[nodiscard]] int refresh_lease(struct fs_request *request);
/* The same on a follower, until the tree also has the committed transaction POSITION. */
[[nodiscard]] int refresh_until(struct fs *fs, uint64_t position,
				const struct remote_caller *caller, struct reterr *err);

#endif
