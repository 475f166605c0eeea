/* Waits for read leases, and replays what has been replicated; see refresh.h. */
#include "fs/shared/refresh.h"

#include <errno.h>

#include "base/clock.h"
#include "fs/core/core.h"
#include "fs/sharing.h"
#include "tree/update/update.h"

constexpr int REPORT_AFTER_MS = 5000; /* longer than a failover */
constexpr int POLL_MS = 2;

bool refresh_has_lease(const struct fs *fs)
{
	return fs_sharing_of(fs->options.cluster)->has_lease(fs->options.cluster->arg);
}

uint64_t refresh_arrivals(const struct fs *fs)
{
	const struct fs_cluster *cluster = fs->options.cluster;

	return cluster ? fs_sharing_of(cluster)->arrivals(cluster->arg) : 0;
}

static int await_lease(struct fs *fs, const struct remote_caller *caller)
{
	const struct fs_cluster *cluster = fs->options.cluster;
	struct reterr event;
	int r;

	while ((r = fs_sharing_of(cluster)->await_lease(cluster->arg, caller, REPORT_AFTER_MS)) ==
	       -ETIMEDOUT) {
		(void)reterr_set(
			&event, -EAGAIN,
			"reads wait, since writers=any allows no stale ones, and this "
			"member has no leader or is behind it: see `protofs cluster status`");
		fs_report(fs, &event);
	}
	return r;
}

/*
 * REQUEST may be nullptr. Concurrent callers may store an older count, which only repeats a replay that
 * finds nothing.
 */
static int replay(struct fs *fs, struct fs_request *request, struct reterr *err)
{
	struct tree *tree = fs_state(fs, FS_MODULE_TREE);
	const uint64_t arrivals = refresh_arrivals(fs);

	/* Without metadata, the view itself fails the request. */
	if (!fs_follows(fs) || arrivals == atomic_load(&fs->replayed) ||
	    tree_log_is_unreachable(tree))
		return 0;
	if (request)
		request_block(request);
	const int r = tree_follow(tree, err);
	if (r < 0 && r != -EAGAIN)
		return r;
	atomic_store(&fs->replayed, arrivals);
	return 0;
}

int refresh_replay(struct fs_request *request)
{
	return replay(request->fs, request, &request->err);
}

int refresh_replay_alone(struct fs *fs)
{
	return replay(fs, nullptr, nullptr);
}

int refresh_tree(struct fs_request *request)
{
	const struct remote_caller caller = request_caller(request);
	int r = 0;

	if (!refresh_has_lease(request->fs)) {
		request_block(request);
		r = await_lease(request->fs, &caller);
	}
	return r < 0 ? r : refresh_replay(request);
}

int refresh_lease(struct fs_request *request)
{
	const struct remote_caller caller = request_caller(request);

	return refresh_has_lease(request->fs) ? 0 : await_lease(request->fs, &caller);
}

/* The first round suffices unless clocks have misbehaved, or the setting has been switched off. */
int refresh_until(struct fs *fs, uint64_t position, const struct remote_caller *caller,
		  struct reterr *err)
{
	while (fs_follows(fs)) {
		int r = refresh_has_lease(fs) ? 0 : await_lease(fs, caller);
		if (r == 0)
			r = replay(fs, nullptr, err);
		if (r < 0 || tree_position(fs_state(fs, FS_MODULE_TREE)) >= position)
			return r;
		if (caller->gone(caller->arg))
			return -EINTR;
		clock_sleep_ms(POLL_MS);
	}
	return 0;
}
