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

#include "base/clock.h"
#include "base/thread/periodic.h"
#include "engine/engine.h"
#include "fs/core/core.h"
#include "fs/posix/snap_thinning.h"
#include "status/members.h"
#include "tree/journal/journal.h"
#include "tree/snapshot/aging.h"
#include "tree/snapshot/undo.h"

constexpr int64_t MS_NS = 1000000;

constexpr int UNDO_INTERVAL_MS = 300000;
constexpr int POLL_MS = 500;
constexpr int RETRY_MS = 60000;
constexpr int TRIM_MS = 5000;
constexpr int TRIM_SHARE = 100;
constexpr int REPORT_MS = 3600000; /* between two reports of one kind */

struct plan {
	struct snap_policy policy;
	int64_t done;         /* the interval of the last successful round, or -1 */
	uint64_t retry_at_ms; /* 0 unless the last round has failed */
};

struct snap_schedule {
	struct fs *fs;
	struct snap_handles *handles;
	struct periodic *worker;
	atomic_bool stop_wanted; /* the undo snapshot of an unmount is due */

	/* Only the worker uses these. */
	struct plan user, undo;
	uint64_t trim_at_ms;
	struct tree_undo_baseline trim_baseline;
	uint64_t dropped_saved, dropped_reported; /* values of tree_undo_status.dropped */
	uint64_t report_dropped_at_ms;
};

static struct tree *tree_of(const struct snap_schedule *schedule)
{
	return fs_state(schedule->fs, FS_MODULE_TREE);
}

[[nodiscard]] static int make(struct tree *tree, bool undo, int64_t now_ms)
{
	char dated[SNAPSHOT_DATED_SIZE], name[SNAPSHOT_DATED_SIZE + sizeof(".-123")];
	struct tree_snapshot snapshot;

	const int r = tree_snapshot_date(undo ? UNDO_PREFIX : "auto-", now_ms / 1000, dated);
	if (r < 0)
		return r;
	if (!undo)
		return tree_snapshot_make_scheduled(tree, dated, &snapshot);
	if (tree_snapshot_find(tree, dated, &snapshot) < 0)
		return tree_undo_make(tree, dated, &snapshot);
	/* An unmount cannot wait for the next second. */
	(void)snprintf(name, sizeof(name), "%s.%03d", dated, (int)(now_ms % 1000));
	return tree_undo_make(tree, name, &snapshot);
}

struct search {
	enum snap_series series;
	struct tree_snapshot last;
};

static bool note_last(void *arg, const struct tree_snapshot *snapshot)
{
	struct search *search = arg;

	if (snap_series_of(snapshot) == search->series)
		search->last = *snapshot;
	return true;
}

/*
 * Takes a snapshot if one is due. It is durable like any write. An undo snapshot lacks what mmap has
 * not written back, as after a power loss: a database would otherwise lose its page cache.
 */
[[nodiscard]] static int take(const struct snap_schedule *schedule, const struct plan *plan,
			      int64_t now_ms)
{
	struct search search = {.series = plan->policy.undo ? SERIES_UNDO : SERIES_SCHEDULE};
	const struct tree_snapshot *last = &search.last;
	struct tree *tree = tree_of(schedule);

	int r = tree_snapshots(tree, note_last, &search);
	if (r < 0 || (last->time_ns / MS_NS / plan->policy.interval_ms ==
			      now_ms / plan->policy.interval_ms &&
		      !(plan->policy.undo && atomic_load(&schedule->stop_wanted))))
		return r;
	r = plan->policy.undo ? 0 : mappings_write_back(schedule->fs);
	if (r == 0)
		r = last->number || plan->policy.undo ? tree_changed_since(tree, last->number) : 1;
	return r <= 0 ? r : make(tree, plan->policy.undo, now_ms);
}

static int remove_unless_read(void *arg, const struct tree_snapshot *snapshot)
{
	const struct snap_schedule *schedule = arg;

	if (snap_handles_is_read(schedule->handles, snapshot))
		return 0;
	const int r = tree_snapshot_remove_scheduled(tree_of(schedule), snapshot->name);
	if (r < 0 && r != -ENOENT)
		return r;
	if (snap_handles_are_used(schedule->handles))
		fs_invalidate_entry(schedule->fs, NODE_SNAPS, snapshot->name);
	return 0;
}

[[nodiscard]] static int thin(struct snap_schedule *schedule, const struct plan *plan)
{
	return snap_thin(tree_of(schedule), &plan->policy, remove_unless_read, schedule);
}

/* The snapshot would exist only here, and make the unmount report unreplicated changes. */
static bool lacks_majority(const struct fs_cluster *cluster)
{
	struct members_status status;

	if (!cluster)
		return false;
	cluster->status(cluster->arg, &status);
	return !status.majority;
}

static bool may_write(const struct snap_schedule *schedule, const struct plan *plan)
{
	struct tree *tree = tree_of(schedule);

	/* A restored store keeps its snapshots until its first change. A fenced store reports itself. */
	return tree_has_own_log(tree) && !lacks_majority(schedule->fs->options.cluster) &&
	       engine_check_writable(schedule->fs->engine, nullptr) != -EROFS &&
	       (!plan->policy.undo || (tree_undo_is_allowed(tree) && !tree_is_damaged(tree)));
}

/* -EAGAIN: the round should be repeated shortly, and nothing is wrong. */
[[nodiscard]] static int run_round(struct snap_schedule *schedule, const struct plan *plan,
				   int64_t now_ms)
{
	if (!may_write(schedule, plan))
		return -EAGAIN;
	/* Thin out even if no snapshot can be taken, as on a full disk. */
	const int taken = take(schedule, plan, now_ms);
	const int thinned = taken == -ECANCELED ? 0 : thin(schedule, plan);
	const int r = taken < 0 ? taken : thinned;
	return r == -ECANCELED || r == -EEXIST ? -EAGAIN : r;
}

static void configure(struct plan *plan, int64_t interval_ms, int64_t keep_ms, bool restart)
{
	if (restart || interval_ms != plan->policy.interval_ms || keep_ms != plan->policy.keep_ms)
		*plan = (struct plan){.policy = {plan->policy.undo, interval_ms, keep_ms},
				      .done = -1};
}

static uint64_t retry_ms(const struct plan *plan)
{
	return plan->policy.interval_ms < RETRY_MS ? (uint64_t)plan->policy.interval_ms : RETRY_MS;
}

static void follow(struct snap_schedule *schedule, struct plan *plan)
{
	const int64_t now_ms = (int64_t)clock_wall_ns() / MS_NS;
	struct reterr event;

	if (plan->policy.interval_ms == 0 || now_ms / plan->policy.interval_ms == plan->done ||
	    clock_now_ms() < plan->retry_at_ms)
		return;
	const int r = run_round(schedule, plan, now_ms);
	if (r == -EAGAIN)
		return;
	if (r == 0) {
		plan->done = now_ms / plan->policy.interval_ms;
	} else if (plan->retry_at_ms == 0 && !(plan->policy.undo && r == -ENOSPC)) {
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
	/* The next round reports a failure, and the snapshots still give way to a writer. */
	(void)tree_undo_trim(tree_of(schedule), &schedule->trim_baseline);
	(void)tree_journal_expire(tree_of(schedule), (uint64_t)schedule->undo.policy.keep_ms);
	schedule->trim_at_ms = start_ms + TRIM_MS + TRIM_SHARE * (clock_now_ms() - start_ms);
}

/* Reports what a user would otherwise learn only from a revert that fails. */
static void report_losses(struct snap_schedule *schedule)
{
	const uint64_t now_ms = clock_now_ms();
	struct tree_undo_status status;
	struct reterr event;

	tree_undo_status(tree_of(schedule), &status);
	if (status.dropped != schedule->dropped_saved &&
	    tree_undo_save_status(tree_of(schedule)) == 0)
		schedule->dropped_saved = status.dropped;
	if (status.dropped != schedule->dropped_reported &&
	    now_ms >= schedule->report_dropped_at_ms) {
		(void)reterr_set(
			&event, -ENOSPC,
			"earlier versions of files were deleted to free space; `protofs status` shows how far back you can still go");
		fs_report(schedule->fs, &event);
		schedule->dropped_reported = status.dropped;
		schedule->report_dropped_at_ms = now_ms + REPORT_MS;
	}
}

static uint64_t tick(void *arg)
{
	struct snap_schedule *schedule = arg;
	const struct fs_properties *properties = schedule->fs->options.properties;
	const struct fs_schedule now = properties->schedule(properties->arg);
	const bool stops = atomic_load(&schedule->stop_wanted);

	(void)tree_aging_now_ns(tree_of(schedule));
	configure(&schedule->user, now.interval_ms, now.keep_ms, false);
	configure(&schedule->undo, now.undo ? UNDO_INTERVAL_MS : 0, now.undo_keep_ms, stops);
	if (!stops)
		follow(schedule, &schedule->user);
	if (!stops && now.undo)
		trim(schedule);
	follow(schedule, &schedule->undo);
	report_losses(schedule);
	if (!stops) /* the next round retries, and a store that cannot write reports itself */
		(void)tree_feed_expire(tree_of(schedule));
	if (stops)
		atomic_store(&schedule->stop_wanted, false);
	return POLL_MS;
}

void snap_schedule_prepare_stop(struct snap_schedule *schedule, const struct remote_caller *caller)
{
	const struct fs_properties *properties = schedule ? schedule->fs->options.properties
							  : nullptr;

	if (!properties || !properties->schedule(properties->arg).undo)
		return;
	atomic_store(&schedule->stop_wanted, true);
	periodic_wake(schedule->worker);
	while (caller && atomic_load(&schedule->stop_wanted) && !caller->gone(caller->arg))
		clock_sleep_ms(1);
}

int snap_schedule_start(struct fs *fs, struct snap_handles *handles, struct snap_schedule **ret)
{
	struct snap_schedule *schedule = malloc(sizeof(*schedule));

	if (!schedule)
		return -ENOMEM;
	*schedule = (struct snap_schedule){.fs = fs, .handles = handles, .undo.policy.undo = true};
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
