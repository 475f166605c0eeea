/*
 * Takes one snapshot in each interval of UTC, and then thins out the older ones. The snapshots are
 * the only persistent state, so the schedule continues across mounts and failovers.
 */
#include "fs/posix/snap_schedule.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/array.h"
#include "base/clock.h"
#include "base/periodic.h"
#include "engine/engine.h"
#include "fs/core/core.h"

#define MS_NS INT64_C(1000000)
#define HOUR_MS INT64_C(3600000)
#define DAY_MS (24 * HOUR_MS)

enum { RECENT_COUNT = 24, POLL_MS = 500, RETRY_MS = 60000 };

struct snap_schedule {
	struct fs *fs;
	const struct snap_handles *handles;
	struct periodic *worker;

	/* Only the worker uses these. */
	int64_t interval_ms, keep_ms;
	int64_t done;         /* the interval of the last successful round, or -1 */
	uint64_t retry_at_ms; /* 0 unless the last round has failed */
};

/* The scheduled snapshots, oldest first. */
struct series {
	struct tree_snapshot *snapshots;
	size_t count, capacity;
	int result;
};

bool snap_schedule_keeps(const struct tree_snapshot *snapshots, size_t count, size_t at,
			 int64_t now_ms, int64_t keep_ms)
{
	const int64_t time_ms = snapshots[at].time_ns / MS_NS, age_ms = now_ms - time_ms;

	if (age_ms > keep_ms)
		return at == count - 1;
	if (at == 0 || count - at <= RECENT_COUNT)
		return true;
	const int64_t step_ms = age_ms < DAY_MS        ? HOUR_MS
				: age_ms < 30 * DAY_MS ? DAY_MS
						       : 7 * DAY_MS;
	return snapshots[at - 1].time_ns / MS_NS / step_ms != time_ms / step_ms;
}

static bool add_scheduled(void *arg, const struct tree_snapshot *snapshot)
{
	struct series *series = arg;

	if (!snapshot->scheduled)
		return true;
	series->result = array_reserve(&series->snapshots, &series->capacity, series->count + 1,
				       sizeof(*snapshot));
	if (series->result == 0)
		series->snapshots[series->count++] = *snapshot;
	return series->result == 0;
}

/* Adds a snapshot to SERIES, unless the current interval has one. It is durable like any write. */
MUST_CHECK static int take(const struct snap_schedule *schedule, struct tree *tree,
			   struct series *series, int64_t now_ms)
{
	const int64_t last_ms = series->count ? series->snapshots[series->count - 1].time_ns / MS_NS
					      : 0;
	const time_t seconds = (time_t)(now_ms / 1000);
	struct tree_snapshot snapshot;
	char name[64];
	struct tm utc;

	if (last_ms / schedule->interval_ms == now_ms / schedule->interval_ms)
		return 0;
	if (!gmtime_r(&seconds, &utc) ||
	    strftime(name, sizeof(name), "auto-%Y-%m-%dT%H-%M-%SZ", &utc) == 0)
		return -EOVERFLOW;
	int r = mappings_write_back(schedule->fs);
	if (r == 0)
		r = tree_snapshot_make_scheduled(tree, name, &snapshot);
	if (r != 0)
		return r;
	return add_scheduled(series, &snapshot) ? 0 : series->result;
}

MUST_CHECK static int thin(const struct snap_schedule *schedule, struct tree *tree,
			   const struct series *series, int64_t now_ms)
{
	for (size_t i = 0; i < series->count; i++) {
		if (snap_schedule_keeps(series->snapshots, series->count, i, now_ms,
					schedule->keep_ms))
			continue;
		int r = tree_snapshot_remove_scheduled(tree, series->snapshots[i].name);
		if (r < 0 && r != -ENOENT)
			return r;
		if (snap_handles_are_used(schedule->handles))
			fs_invalidate_entry(schedule->fs, NODE_SNAPS, series->snapshots[i].name);
	}
	return 0;
}

/* -EAGAIN: the round should be repeated shortly, and nothing is wrong. */
MUST_CHECK static int run_round(const struct snap_schedule *schedule, int64_t now_ms)
{
	struct tree *tree = fs_state(schedule->fs, FS_MODULE_TREE);
	struct series series = {.count = 0};

	/* The first transaction would end a restore through wal/in/. */
	if (!tree_has_own_log(tree))
		return -EAGAIN;
	if (engine_check_writable(schedule->fs->engine, NULL) == -EROFS)
		return -EAGAIN; /* a clone or a fenced store, which has reported that */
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

/* The clock that also dates the snapshots. */
static int64_t coarse_now_ms(void)
{
	struct timespec now;

	(void)clock_gettime(CLOCK_REALTIME_COARSE, &now);
	return (int64_t)now.tv_sec * 1000 + now.tv_nsec / MS_NS;
}

/* Returns whether the properties have changed. */
static bool refresh(struct snap_schedule *schedule)
{
	const struct fs_properties *properties = schedule->fs->options.properties;
	const struct fs_schedule now = properties->schedule(properties->arg);
	const bool changed = now.interval_ms != schedule->interval_ms ||
			     now.keep_ms != schedule->keep_ms;

	schedule->interval_ms = now.interval_ms;
	schedule->keep_ms = now.keep_ms;
	return changed;
}

static uint64_t retry_ms(const struct snap_schedule *schedule)
{
	return schedule->interval_ms < RETRY_MS ? (uint64_t)schedule->interval_ms : RETRY_MS;
}

static uint64_t tick(void *arg)
{
	struct snap_schedule *schedule = arg;
	const int64_t now_ms = coarse_now_ms();
	struct reterr event;

	if (refresh(schedule)) {
		schedule->done = -1;
		schedule->retry_at_ms = 0;
	}
	if (schedule->interval_ms == 0 || now_ms / schedule->interval_ms == schedule->done ||
	    clock_now_ms() < schedule->retry_at_ms)
		return POLL_MS;
	const int r = run_round(schedule, now_ms);
	if (r == -EAGAIN)
		return POLL_MS;
	if (r == 0) {
		schedule->done = now_ms / schedule->interval_ms;
	} else if (schedule->retry_at_ms == 0) {
		(void)reterr_set(&event, r,
				 "the snapshot schedule has failed: %s. It retries automatically",
				 strerror(-r));
		fs_report(schedule->fs, &event);
	}
	schedule->retry_at_ms = r < 0 ? clock_now_ms() + retry_ms(schedule) : 0;
	return POLL_MS;
}

int snap_schedule_start(struct fs *fs, const struct snap_handles *handles,
			struct snap_schedule **ret)
{
	struct snap_schedule *schedule = malloc(sizeof(*schedule));

	if (!schedule)
		return -ENOMEM;
	*schedule = (struct snap_schedule){.fs = fs, .handles = handles, .done = -1};
	int r = periodic_start("snap-schedule", tick, schedule, POLL_MS, &schedule->worker);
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
	free(schedule);
}
