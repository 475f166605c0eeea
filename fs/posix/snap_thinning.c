/* Chooses the automatic snapshots that have expired; see snap_thinning.h. */
#include "fs/posix/snap_thinning.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "tree/snapshot/aging.h"
#include "tree/snapshot/undo.h"

constexpr int64_t MS_NS = 1000000;
constexpr int64_t HOUR_MS = 3600000;
constexpr int64_t DAY_MS = 24 * HOUR_MS;

constexpr int RECENT_COUNT = 24;
constexpr int PAUSE_SHARE = 4;

enum snap_series snap_series_of(const struct tree_snapshot *snapshot)
{
	if (!snapshot->undo)
		return snapshot->scheduled ? SERIES_SCHEDULE : SERIES_USER;
	if (snapshot->rescue)
		return SERIES_RESCUE;
	return strncmp(snapshot->name, UNDO_PREFIX, strlen(UNDO_PREFIX)) == 0 ? SERIES_UNDO
									      : SERIES_REQUESTED;
}

/* ---- The rules ------------------------------------------------------------------------------- */

/*
 * Whether SNAPSHOT is older than KEEP_MS even if the retention clock has run at its highest pace. That
 * bounds their number while the clock catches up with a date that is years ahead.
 */
static bool is_surely_older(const struct tree_snapshot *snapshot, int64_t now_ms, int64_t keep_ms)
{
	return (now_ms - snapshot->stamp_ns / MS_NS) / AGING_PACE_MAX > keep_ms;
}

static bool is_older(const struct tree_snapshot *snapshot, int64_t now_ms, int64_t keep_ms)
{
	return now_ms - snapshot->time_ns / MS_NS > keep_ms ||
	       is_surely_older(snapshot, now_ms, keep_ms);
}

static int64_t step_at(int64_t age_ms)
{
	return age_ms <= DAY_MS ? HOUR_MS : age_ms <= 30 * DAY_MS ? DAY_MS : 7 * DAY_MS;
}

bool snap_thinning_keeps(const struct tree_snapshot *snapshots, size_t count, size_t at,
			 int64_t now_ms, int64_t interval_ms, int64_t keep_ms)
{
	if (at == count - 1)
		return true;
	const int64_t time_ms = snapshots[at].time_ns / MS_NS,
		      next_ms = snapshots[at + 1].time_ns / MS_NS;
	/* Thinning explains a gap of one step. In a longer one, nothing has changed. */
	const int64_t gap_ms = step_at(keep_ms) < keep_ms / 2 ? step_at(keep_ms) : keep_ms / 2;
	if (is_older(&snapshots[at], now_ms, keep_ms) &&
	    is_older(&snapshots[at + 1], now_ms, keep_ms - gap_ms))
		return false;
	if (at == 0 || count - at <= RECENT_COUNT)
		return true;
	const int64_t step_ms = step_at(now_ms - time_ms), next_step_ms = step_at(now_ms - next_ms);
	return snapshots[at - 1].time_ns / MS_NS / step_ms != time_ms / step_ms ||
	       next_ms - interval_ms - time_ms > step_ms / PAUSE_SHARE ||
	       (next_ms - interval_ms) / next_step_ms > time_ms / next_step_ms;
}

/* ---- Applying them --------------------------------------------------------------------------- */

/* Oldest first. */
struct list {
	struct tree_snapshot *snapshots;
	size_t count, capacity;
	int result;
};

static bool add_scheduled(void *arg, const struct tree_snapshot *snapshot)
{
	struct list *list = arg;

	if (snapshot->scheduled)
		list->result = ARRAY_APPEND(list, snapshots, *snapshot);
	return list->result == 0;
}

/* Corrects the dates of a wrong clock: a time is at most the next one, and at least its stamp. */
static void correct_times(struct list *list)
{
	int64_t next_ns = INT64_MAX;

	for (size_t i = list->count; i-- > 0;) {
		struct tree_snapshot *snapshot = &list->snapshots[i];
		if (snapshot->time_ns > next_ns)
			snapshot->time_ns = next_ns;
		if (snapshot->time_ns < snapshot->stamp_ns)
			snapshot->time_ns = snapshot->stamp_ns;
		next_ns = snapshot->time_ns;
	}
}

static bool keeps(const struct list *series, size_t at, const struct snap_policy *policy,
		  int64_t now_ms, int64_t day_ago_ns)
{
	const struct tree_snapshot *snapshot = &series->snapshots[at];

	if (snap_series_of(snapshot) == SERIES_REQUESTED)
		return !is_older(snapshot, now_ms, policy->keep_ms);
	if (snap_series_of(snapshot) == SERIES_RESCUE)
		return snapshot->stamp_ns > day_ago_ns &&
		       !is_older(snapshot, now_ms, policy->keep_ms);
	return snap_thinning_keeps(series->snapshots, series->count, at, now_ms,
				   policy->interval_ms, policy->keep_ms);
}

[[nodiscard]] static int select_series(const struct list *all, enum snap_series series,
				       struct list *ret)
{
	ret->count = 0;
	for (size_t i = 0; ret->result == 0 && i < all->count; i++)
		if (snap_series_of(&all->snapshots[i]) == series)
			ret->result = ARRAY_APPEND(ret, snapshots, all->snapshots[i]);
	return ret->result;
}

int snap_thin(struct tree *tree, const struct snap_policy *policy, snap_remove_fn *remove,
	      void *arg)
{
	const enum snap_series last = policy->undo ? SERIES_REQUESTED : SERIES_SCHEDULE;
	const int64_t now_ms = tree_aging_now_ns(tree) / MS_NS;
	const int64_t day_ago_ns = tree_aging_day_ago_ns(tree);
	struct list all = {}, series = {};
	struct tree_snapshot stored;

	int r = tree_snapshots(tree, add_scheduled, &all);
	if (r == 0)
		r = all.result;
	correct_times(&all);
	for (enum snap_series one = policy->undo ? SERIES_UNDO : last; r == 0 && one <= last;
	     one++) {
		r = select_series(&all, one, &series);
		for (size_t i = 0; r == 0 && i < series.count; i++) {
			if (!keeps(&series, i, policy, now_ms, day_ago_ns) &&
			    tree_snapshot_find(tree, series.snapshots[i].name, &stored) == 0 &&
			    stored.number == series.snapshots[i].number)
				r = remove(arg, &stored);
		}
	}
	free(series.snapshots);
	free(all.snapshots);
	return r;
}
