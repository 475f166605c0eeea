/* The thread that replays replicated metadata into the tree of a follower or a read replica. */
#include "fs/follow.h"

#include <errno.h>

#include "base/clock.h"
#include "base/thread/periodic.h"
#include "engine/engine.h"
#include "fs/core/core.h"
#include "fs/local_locks.h"
#include "fs/posix/view_tree.h"
#include "fs/shared/refresh.h"
#include "tree/tree.h"

constexpr int RETRY_MS = 1000;
constexpr int PAUSE_MIN_MS = 3;

/* Only the tree caches state; requests read roots and segments from the engine. */
static bool update(struct fs *fs)
{
	struct reterr err = {};

	/* Wait for reload.c, which reports why the remote is unreachable. */
	if (view_tree_check_readable(fs, nullptr) < 0)
		return false;
	const uint64_t arrivals = refresh_arrivals(fs);
	int r = view_tree_follow(fs, &err);
	if (r == 0 || r == -EBADMSG)
		atomic_store(&fs->is_replay_stuck, r < 0);
	if (r < 0)
		fs_report(fs, &err);
	else
		atomic_store(&fs->replayed, arrivals);
	if (r == 0 && fs->options.cluster)
		fs->options.cluster->followed(fs->options.cluster->arg,
					      fs_state(fs, FS_MODULE_TREE));
	return r == 0;
}

static uint64_t follow(void *arg)
{
	struct fs *fs = arg;

	local_locks_begin_replay(fs);
	const uint64_t start_ms = clock_now_ms();
	const uint64_t removals = engine_segments_removed(fs->engine);
	const bool done = update(fs);
	local_locks_end_replay(fs);
	/* Use at most half of one CPU. */
	const uint64_t wait_ms = done ? clock_now_ms() - start_ms : RETRY_MS;

	(void)periodic_sleep(fs->follower, wait_ms > PAUSE_MIN_MS ? wait_ms : PAUSE_MIN_MS);
	return done ? follow_grace_renew(&fs->grace, fs->engine, removals) : 0;
}

int follow_start(struct fs *fs)
{
	atomic_store(&fs->is_replay_stuck, tree_is_damaged(fs_state(fs, FS_MODULE_TREE)));
	follow_grace_begin(&fs->grace, fs->engine);
	/* Data may have arrived while the views started. */
	return periodic_start("follower", follow, fs, 0, &fs->follower);
}
