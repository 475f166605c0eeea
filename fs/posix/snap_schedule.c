/*
 * Two independent plans: the user's schedule, and that of the undo snapshots. Each takes one snapshot in
 * each interval of UTC if something has changed, and then thins out its older ones. The snapshots are
 * the only persistent state, so both continue across mounts and failovers.
 */
#include "fs/posix/snap_schedule.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/array.h"
#include "base/clock.h"
#include "base/periodic.h"
#include "engine/engine.h"
#include "fs/core/core.h"
#include "tree/undo.h"

#define MS_NS INT64_C(1000000)
#define HOUR_MS INT64_C(3600000)
#define DAY_MS (24 * HOUR_MS)

#define UNDO_INTERVAL_MS (HOUR_MS / 12)
#define UNDO_KEEP_MS (7 * DAY_MS)

enum { RECENT_COUNT = 24, POLL_MS = 500, RETRY_MS = 60000, TRIM_MS = 5000, TRIM_SHARE = 100 };

struct plan {
	bool undo;
	int64_t interval_ms, keep_ms;
	int64_t done;         /* the interval of the last successful round, or -1 */
	uint64_t retry_at_ms; /* 0 unless the last round has failed */
};

struct snap_schedule {
	struct fs *fs;
	const struct snap_handles *handles;
	struct periodic *worker;
	atomic_bool stop_wanted; /* the undo snapshot of an unmount is due */

	/* Only the worker uses these. */
	struct plan user, undo;
	uint64_t trim_at_ms, trim_baseline;
};

/* The snapshots of a plan, oldest first. */
struct series {
	const struct plan *plan;
	struct tree_snapshot *snapshots;
	size_t count, capacity;
	int result;
};

static int64_t step_at(int64_t age_ms)
{
	return age_ms <= DAY_MS ? HOUR_MS : age_ms <= 30 * DAY_MS ? DAY_MS : 7 * DAY_MS;
}

bool snap_schedule_keeps(const struct tree_snapshot *snapshots, size_t count, size_t at,
			 int64_t now_ms, int64_t interval_ms, int64_t keep_ms)
{
	if (at == count - 1)
		return true;
	const int64_t time_ms = snapshots[at].time_ns / MS_NS,
		      next_ms = snapshots[at + 1].time_ns / MS_NS;
	/* Thinning explains a gap of one step. In a longer one, nothing has changed. */
	const int64_t gap_ms = step_at(keep_ms) < keep_ms / 2 ? step_at(keep_ms) : keep_ms / 2;
	if (now_ms - time_ms > keep_ms && now_ms - (next_ms - gap_ms) > keep_ms)
		return false;
	if (at == 0 || count - at <= RECENT_COUNT)
		return true;
	const int64_t step_ms = step_at(now_ms - time_ms), next_step_ms = step_at(now_ms - next_ms);
	return snapshots[at - 1].time_ns / MS_NS / step_ms != time_ms / step_ms ||
	       (next_ms - interval_ms) / next_step_ms > time_ms / next_step_ms;
}

static bool add_scheduled(void *arg, const struct tree_snapshot *snapshot)
{
	struct series *series = arg;

	if (!snapshot->scheduled || snapshot->undo != series->plan->undo)
		return true;
	series->result = array_reserve(&series->snapshots, &series->capacity, series->count + 1,
				       sizeof(*snapshot));
	if (series->result == 0)
		series->snapshots[series->count++] = *snapshot;
	return series->result == 0;
}

MUST_CHECK static int make(struct tree *tree, bool undo, int64_t now_ms, struct tree_snapshot *ret)
{
	const time_t seconds = (time_t)(now_ms / 1000);
	char time[40], name[64];
	struct tm utc;

	if (!gmtime_r(&seconds, &utc) ||
	    strftime(time, sizeof(time), "%Y-%m-%dT%H-%M-%SZ", &utc) == 0)
		return -EOVERFLOW;
	(void)snprintf(name, sizeof(name), "%s-%s", undo ? "undo" : "auto", time);
	if (!undo)
		return tree_snapshot_make_scheduled(tree, name, ret);
	if (tree_snapshot_find(tree, name, ret) ==
	    0) /* an unmount cannot wait for the next second */
		(void)snprintf(name, sizeof(name), "undo-%s.%03d", time, (int)(now_ms % 1000));
	return tree_undo_make(tree, name, ret);
}

/*
 * Adds a snapshot to SERIES if one is due. It is durable like any write. An undo snapshot lacks what
 * mmap has not written back, as after a power loss: a database would otherwise lose its page cache.
 */
MUST_CHECK static int take(const struct snap_schedule *schedule, struct tree *tree,
			   struct series *series, int64_t now_ms)
{
	const struct plan *plan = series->plan;
	struct tree_snapshot last = series->count ? series->snapshots[series->count - 1]
						  : (struct tree_snapshot){0};

	if (last.time_ns / MS_NS / plan->interval_ms == now_ms / plan->interval_ms &&
	    !(plan->undo && atomic_load(&schedule->stop_wanted)))
		return 0;
	int r = plan->undo ? 0 : mappings_write_back(schedule->fs);
	if (r == 0)
		r = series->count || plan->undo ? tree_changed_since(tree, last.number) : 1;
	if (r <= 0)
		return r;
	r = make(tree, plan->undo, now_ms, &last);
	if (r != 0)
		return r;
	return add_scheduled(series, &last) ? 0 : series->result;
}

MUST_CHECK static int thin(const struct snap_schedule *schedule, struct tree *tree,
			   const struct series *series, int64_t now_ms)
{
	for (size_t i = 0; i < series->count; i++) {
		if (snap_schedule_keeps(series->snapshots, series->count, i, now_ms,
					series->plan->interval_ms, series->plan->keep_ms))
			continue;
		int r = tree_snapshot_remove_scheduled(tree, series->snapshots[i].name);
		if (r < 0 && r != -ENOENT)
			return r;
		if (snap_handles_are_used(schedule->handles))
			fs_invalidate_entry(schedule->fs, NODE_SNAPS, series->snapshots[i].name);
	}
	return 0;
}

static bool may_write(const struct snap_schedule *schedule, const struct plan *plan)
{
	struct tree *tree = fs_state(schedule->fs, FS_MODULE_TREE);

	/* The first transaction would end a restore through wal/in/. A fenced store reports itself. */
	return tree_has_own_log(tree) &&
	       engine_check_writable(schedule->fs->engine, NULL) != -EROFS &&
	       (!plan->undo || (tree_undo_is_allowed(tree) && !tree_is_damaged(tree)));
}

/* -EAGAIN: the round should be repeated shortly, and nothing is wrong. */
MUST_CHECK static int run_round(const struct snap_schedule *schedule, const struct plan *plan,
				int64_t now_ms)
{
	struct tree *tree = fs_state(schedule->fs, FS_MODULE_TREE);
	struct series series = {.plan = plan};

	if (!may_write(schedule, plan))
		return -EAGAIN;
	int r = tree_snapshots(tree, add_scheduled, &series);
	if (r == 0)
		r = series.result;
	if (r == 0) {
		/* Thin out even if no snapshot can be taken, as on a full disk. */
		const int taken = take(schedule, tree, &series, now_ms);
		r = taken == -ECANCELED ? 0 : thin(schedule, tree, &series, now_ms);
		if (taken < 0)
			r = taken;
	}
	free(series.snapshots);
	return r == -ECANCELED || r == -EEXIST ? -EAGAIN : r;
}

static void configure(struct plan *plan, int64_t interval_ms, int64_t keep_ms, bool restart)
{
	if (restart || interval_ms != plan->interval_ms || keep_ms != plan->keep_ms)
		*plan = (struct plan){.undo = plan->undo,
				      .interval_ms = interval_ms,
				      .keep_ms = keep_ms,
				      .done = -1};
}

static uint64_t retry_ms(const struct plan *plan)
{
	return plan->interval_ms < RETRY_MS ? (uint64_t)plan->interval_ms : RETRY_MS;
}

static void follow(struct snap_schedule *schedule, struct plan *plan)
{
	const int64_t now_ms = (int64_t)clock_wall_ns() / MS_NS;
	struct reterr event;

	if (plan->interval_ms == 0 || now_ms / plan->interval_ms == plan->done ||
	    clock_now_ms() < plan->retry_at_ms)
		return;
	const int r = run_round(schedule, plan, now_ms);
	if (r == -EAGAIN)
		return;
	if (r == 0) {
		plan->done = now_ms / plan->interval_ms;
	} else if (plan->retry_at_ms == 0 && !(plan->undo && r == -ENOSPC)) {
		(void)reterr_set(&event, r,
				 "the snapshot schedule has failed: %s. It retries automatically",
				 strerror(-r));
		fs_report(schedule->fs, &event);
	}
	plan->retry_at_ms = r < 0 ? clock_now_ms() + retry_ms(plan) : 0;
}

static void trim(struct snap_schedule *schedule)
{
	const uint64_t start_ms = clock_now_ms();

	if (start_ms < schedule->trim_at_ms || !may_write(schedule, &schedule->undo))
		return;
	/* After a failure, the snapshots still give way to a writer. */
	(void)!tree_undo_trim(fs_state(schedule->fs, FS_MODULE_TREE), &schedule->trim_baseline);
	schedule->trim_at_ms = start_ms + TRIM_MS + TRIM_SHARE * (clock_now_ms() - start_ms);
}

static uint64_t tick(void *arg)
{
	struct snap_schedule *schedule = arg;
	const struct fs_properties *properties = schedule->fs->options.properties;
	const struct fs_schedule now = properties->schedule(properties->arg);
	const bool stops = atomic_load(&schedule->stop_wanted);

	configure(&schedule->user, now.interval_ms, now.keep_ms, false);
	configure(&schedule->undo, now.undo ? UNDO_INTERVAL_MS : 0, UNDO_KEEP_MS, stops);
	if (!stops)
		follow(schedule, &schedule->user);
	if (!stops && now.undo)
		trim(schedule);
	follow(schedule, &schedule->undo);
	if (stops)
		atomic_store(&schedule->stop_wanted, false);
	return POLL_MS;
}

void snap_schedule_prepare_stop(struct snap_schedule *schedule, const struct remote_caller *caller)
{
	const struct fs_properties *properties = schedule ? schedule->fs->options.properties : NULL;

	if (!properties || !properties->schedule(properties->arg).undo)
		return;
	atomic_store(&schedule->stop_wanted, true);
	periodic_wake(schedule->worker);
	while (caller && atomic_load(&schedule->stop_wanted) && !caller->gone(caller->arg))
		clock_sleep_ms(1);
}

int snap_schedule_start(struct fs *fs, const struct snap_handles *handles,
			struct snap_schedule **ret)
{
	struct snap_schedule *schedule = malloc(sizeof(*schedule));

	if (!schedule)
		return -ENOMEM;
	*schedule = (struct snap_schedule){.fs = fs, .handles = handles, .undo.undo = true};
	/* What a crash or a command has left must be saved before programs change it. */
	const bool undo = fs->options.properties->schedule(fs->options.properties->arg).undo;
	int r = periodic_start("snap-schedule", tick, schedule, undo ? 0 : POLL_MS,
			       &schedule->worker);
	if (r < 0) {
		free(schedule);
		return r;
	}
	*ret = schedule;
	return 0;
}

void snap_schedule_stop(struct snap_schedule *schedule)
{
	if (!schedule)
		return;
	periodic_stop(&schedule->worker);
	if (atomic_load(&schedule->stop_wanted))
		(void)tick(schedule);
	free(schedule);
}
