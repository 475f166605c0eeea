/*
 * Garbage collection reclaims segments that are only partly live. All under gc.lock:
 *
 *  1. Write a checkpoint, which removes dead segments. Take a census, and plan the victims.
 *     Under load, defer the costly ones while the disk has room: their data is still dying.
 *  2. Copy the live data of as many victims as the free space allows.
 *  3. Compact all runs, and point the extents at the copies.
 *  4. Concurrent transactions have copied old extents. Rewrite each such map in a transaction.
 *     Another checkpoint moves the replay point past the old maps, and removes the victims.
 *  5. Repeat from step 2 until the goal is reached or the plan is exhausted.
 *
 * Step 1 compacts all runs only if they are small, or if the goal is forced. Otherwise each full
 * compaction must gain more than it writes, or give a waiting writer its space.
 *
 * An extent that these steps miss keeps its victim until the next collection. That costs space but
 * never data, because only a checkpoint decides which segments are dead.
 */
#include <errno.h>
#include <stdlib.h>

#include "tree/gc/collector.h"

constexpr int GARBAGE_MIN = 64 << 20;
constexpr int LARGE_SIZE = 4 << 20; /* the runs of 13 GiB, or of 12,000 files */
constexpr int STEP_REWRITES = 16;   /* a step should copy this many times the size of the runs */
constexpr int DEAD_REWRITES = 8; /* dead segments of this many times that size start a collection */
constexpr int UNUSED_SHARE =
	3; /* deferred garbage takes one part in this many of the unused space */
constexpr int PIN_WAIT_MS = 100;
constexpr int PASSES_MAX = 3; /* of gc_run_all() */
/* Of gc_run_share(). It copies in the first half of its time. */
constexpr int SHARE_MS = 2000;
constexpr int SHARE_SIZE_MIN = 16 << 20;
constexpr int SHARE_RUNS_MAX = 64 << 20; /* more cannot be scanned and compacted in that time */

int gc_new(struct file_table *files, struct collector **ret)
{
	struct collector *gc = *ret = calloc(1, sizeof(*gc));

	if (!gc)
		return -ENOMEM;
	gc->files = files;
	gc->log = files->log;
	gc->index = files->index;
	gc->engine = files->log->engine;
	gc->garbage_min = gc->log->options->garbage_min ? gc->log->options->garbage_min
							: GARBAGE_MIN;
	gc->large_size = LARGE_SIZE;
	gc->stored_at_open = census_stored(gc);
	mutex_init(&gc->lock, "tree.gc");
	mutex_init(&gc->usage_lock, "tree.gc.usage");
	mutex_init(&gc->room_lock, "tree.gc.room");
	mutex_init(&gc->promise_lock, "tree.gc.promise");
	mutex_init(&gc->quota.lock, "tree.gc.quota");
	return 0;
}

void gc_free(struct collector *gc)
{
	if (!gc)
		return;
	free(gc->read_points);
	mutex_done(&gc->lock);
	mutex_done(&gc->usage_lock);
	mutex_done(&gc->room_lock);
	mutex_done(&gc->promise_lock);
	mutex_done(&gc->quota.lock);
	free(gc);
}

/* ---- Goals ----------------------------------------------------------------------------------- */

/*
 * Frees retired segments: waits until the followers have removed theirs, breaks a pin, or waits a
 * while for the uploader. Returns whether to check the free space again, which another program may also
 * have changed.
 */
static bool reclaim_pinned(struct collector *gc)
{
	if (majority_await(gc))
		return true;
	const int r = engine_pins_reclaim(gc->engine, PIN_WAIT_MS);

	return r == 1 || (r == -EAGAIN && !atomic_load(&gc->stopping));
}

bool gc_reaches(struct collector *gc, const struct goal *goal)
{
	if (goal->size == 0)
		return false;
	/* Unless a writer is waiting, retired segments may take their time. */
	if (!atomic_load(&gc->writer_collects))
		return free_space_for(gc, goal->use) >=
		       (int64_t)goal->size - (int64_t)engine_pinned_size(gc->engine);
	while (free_space_for(gc, goal->use) < (int64_t)goal->size) {
		if (!reclaim_pinned(gc)) /* the last pin may have gone just now */
			return free_space_for(gc, goal->use) >= (int64_t)goal->size;
	}
	return true;
}

/* ---- Steps ----------------------------------------------------------------------------------- */

/* Marks up to COUNT_MAX remaining victims whose live data fits in BUDGET. False if none does. */
static bool mark_victims(struct collector *gc, struct plan *plan, uint64_t budget, size_t count_max)
{
	uint64_t size = 0, spans = 0;
	size_t count = 0;

	for (size_t i = 0; i < plan->count && count < count_max; i++) {
		struct candidate *victim = &plan->victims[i];
		if (size + victim->live > budget ||
		    (count > 0 && spans + victim->spans > SPANS_MAX / 2)) {
			if (count > 0) /* a worse victim must not fill the gap */
				break;
			continue;
		}
		victim->segment->victim = true;
		size += victim->live;
		spans += victim->spans;
		count++;
	}
	atomic_store(&gc->step_left, size);
	atomic_store(&gc->credit, 0);
	return count > 0;
}

/* The reserve file is the last resort, because other commits may fail while it is in use. */
static bool choose_victims(struct collector *gc, struct plan *plan)
{
	do {
		const struct budget budget = free_space_budget(gc);
		/* Eviction makes space for the copies, so they need not fit at once. */
		const uint64_t wanted = STEP_REWRITES * gc_rewrite_cost(gc);
		if (budget.single == UINT64_MAX && gc->eviction_use != EVICTION_FAILED &&
		    wanted > budget.step &&
		    budget.step >= max_u64(FULL_SIZE, log_segment_max(gc->log)) &&
		    mark_victims(gc, plan, wanted, SIZE_MAX)) {
			if (atomic_load(&gc->step_left) > budget.step)
				gc->eviction_use = EVICTION_NEEDED;
			atomic_store(&gc->step_left,
				     min_u64(atomic_load(&gc->step_left), budget.step));
			return true;
		}
		if (mark_victims(gc, plan, budget.step, SIZE_MAX) ||
		    mark_victims(gc, plan, budget.single, 1))
			return true;
	} while (reclaim_pinned(gc));
	return mark_victims(gc, plan, free_space_budget(gc).reserve, 1);
}

static bool has_scattered(const struct plan *plan)
{
	for (size_t i = 0; i < plan->count; i++) {
		if (plan->victims[i].scatter != SCATTER_NONE)
			return true;
	}
	return false;
}

/* Data is sorted only within a step, so this one takes up to half of the space that files could use. */
static bool choose_victims_to_sort(struct collector *gc, struct plan *plan)
{
	const struct budget budget = free_space_budget(gc);
	const int64_t spare = free_space_for(gc, USE_GROWTH);
	const uint64_t size = min_u64(spare > 0 ? (uint64_t)spare / 2 : 0,
				      max_u64(budget.step, free_space_without(gc, 0) / 2));

	return (size > budget.step || plan->victims[0].optional) &&
	       mark_victims(gc, plan, size, SIZE_MAX);
}

/* Drops the marked victims from PLAN. Each gets one attempt, so that no block is fetched twice. */
static void drop_victims(const struct goal *goal, struct plan *plan)
{
	size_t count = 0;

	for (size_t i = 0; i < plan->count; i++) {
		const struct candidate victim = plan->victims[i];
		if (!victim.segment->victim && victim.segment->engine)
			plan->victims[count++] = victim;
		else if (victim.segment->engine && !victim.optional &&
			 victim.segment->number < goal->horizon)
			plan->missed++;
		victim.segment->victim = false;
	}
	plan->count = count;
}

/* Steps 2 to 4. */
[[nodiscard]] static int empty_victims(struct collector *gc, const struct goal *goal)
{
	struct relocation *relocation = nullptr;

	int r = relocation_new(gc, goal, &relocation);
	atomic_store(&gc->step_left, 0);
	if (r == 0)
		r = checkpoint(gc, COMPACT_ALL, relocation);
	bool changed = atomic_load(&gc->log->replay_size) > 0;
	if (r == 0 && changed)
		r = relocate_changed(relocation);
	relocation_free(relocation);
	return r == 0 && changed ? checkpoint(gc, COMPACT_NEWEST, nullptr) : r;
}

/* Copies must not go into a victim. */
[[nodiscard]] static int end_open_victim(struct collector *gc, const struct plan *plan)
{
	for (size_t i = 0; i < plan->count; i++) {
		if (!plan->victims[i].open)
			continue;
		if (!free_space_is_exhausted(gc))
			data_prepare_next(gc->log);
		return data_segment_end(gc->log);
	}
	return 0;
}

static uint64_t gain_of(const struct plan *plan)
{
	uint64_t gain = 0;

	for (size_t i = 0; i < plan->count; i++)
		gain += plan->victims[i].length - plan->victims[i].live;
	return gain;
}

/* The versions in the runs that a full compaction would drop. */
static uint64_t stale_metadata(const struct collector *gc, const struct plan *plan)
{
	return size_minus(gc_rewrite_cost(gc), plan->census.metadata);
}

static uint64_t gain_for(const struct goal *goal, const struct candidate *victim)
{
	const uint64_t garbage = victim->length - victim->live;

	if (goal->size > 0) /* only the disk counts */
		return size_minus(garbage, victim->remote);
	return garbage + (victim->small && victim->live > 0 ? SMALL_SEGMENT_GAIN : 0);
}

/* Whether a full compaction that empties all victims, or the MARKED ones, is worth what it writes. */
static bool pays(struct collector *gc, const struct goal *goal, const struct plan *plan,
		 bool marked)
{
	uint64_t gain = stale_metadata(gc, plan), of_all = gain;
	const uint64_t cost = size_minus(gc_rewrite_cost(gc), gain);

	for (size_t i = 0; i < plan->count; i++) {
		const struct candidate *victim = &plan->victims[i];
		of_all += gain_for(goal, victim);
		if (victim->segment->victim || !marked)
			gain += gain_for(goal, victim);
	}
	if (goal->forced || gain >= cost || (goal->lack > 0 && of_all >= goal->lack))
		return true;
	return atomic_load(&gc->writer_collects) &&
	       free_space_for(gc, goal->use) >=
		       (int64_t)goal->size - (int64_t)(of_all + atomic_load(&gc->step_left));
}

static uint64_t gain_left(const struct goal *goal, const struct plan *plan)
{
	uint64_t gain = 0;

	for (size_t i = 0; i < plan->count; i++)
		gain += gain_for(goal, &plan->victims[i]);
	return gain;
}

static void unmark_victims(struct collector *gc, const struct plan *plan)
{
	for (size_t i = 0; i < plan->count; i++)
		plan->victims[i].segment->victim = false;
	atomic_store(&gc->step_left, 0);
}

bool gc_has_done_share(const struct collector *gc)
{
	const uint64_t copied = atomic_load(&gc->copied);

	return gc->share_size > 0 && copied > 0 &&
	       (copied >= gc->share_size ||
		clock_now_ms() + SHARE_MS / 2 >= atomic_load(&gc->grace_ms));
}

static bool is_stopping(const struct collector *gc)
{
	if (gc->share_size > 0)
		return gc_has_done_share(gc) || gc_is_interrupted(gc);
	return atomic_load(&gc->stopping) || gc_is_interrupted(gc);
}

/* Whether writers were busy since the collection began. Each new start takes a census. */
static bool is_disturbed(const struct collector *gc)
{
	return atomic_load(&gc->log->garbage) > max_u64(gc->garbage_min, gc_rewrite_cost(gc));
}

[[nodiscard]] static int follow_plan(struct collector *gc, const struct goal *goal,
				     struct plan *plan)
{
	const bool sorts = goal->defragments && has_scattered(plan);
	int r = end_open_victim(gc, plan);

	atomic_store(&gc->to_copy, plan->copied);
	gc->eviction_use = EVICTION_UNNEEDED;
	while (r == 0 && plan->count > 0 && !is_stopping(gc) && !gc_reaches(gc, goal)) {
		const bool chosen = sorts && choose_victims_to_sort(gc, plan);
		if (!chosen && plan->victims[0].optional) /* so are all others */
			break;
		if (!chosen && !choose_victims(gc, plan))
			return -ENOSPC;
		if (!pays(gc, goal, plan, true)) { /* the other victims are worse */
			unmark_victims(gc, plan);
			break;
		}
		const bool needed_eviction = gc->eviction_use == EVICTION_NEEDED;
		r = empty_victims(gc, goal);
		if (gc->eviction_use == EVICTION_NEEDED)
			gc->eviction_use = EVICTION_UNNEEDED;
		else if (needed_eviction) /* smaller steps take the victims that it has not reached */
			unmark_victims(gc, plan);
		drop_victims(goal, plan);
		gc->partly_sorted = sorts && (gc->partly_sorted || has_scattered(plan));
		if (goal->yields && is_disturbed(gc))
			break;
	}
	const bool unfinished = plan->missed > 0 || (plan->count > 0 && !plan->victims[0].optional);
	return r == 0 && goal->percent == LIVE_PERCENT_ALL && unfinished ? -EBUSY : r;
}

/* ---- Collections ----------------------------------------------------------------------------- */

/* The garbage that a tree tolerates while it is being written, and at rest. */
static uint64_t busy_limit(const struct collector *gc, uint64_t live)
{
	return live / 2 + gc->garbage_min;
}

static uint64_t idle_limit(const struct collector *gc, uint64_t live)
{
	return live / 5 + gc->garbage_min / 8 * 3;
}

/* Beyond busy_limit(), the garbage that may stay in segments that are costly to empty. */
static uint64_t allowance(struct collector *gc, const struct census *census)
{
	return min_u64(census->live + 8 * gc->garbage_min,
		       free_space_without(gc, census->garbage) / UNUSED_SHARE);
}

/* Whether garbage exceeds the limit for a busy tree, apart from what a compaction alone removes. */
static bool needs_copies(struct collector *gc, const struct plan *plan, bool compacted)
{
	const uint64_t dead = compacted ? 0 : plan->census.dead + stale_metadata(gc, plan);

	return size_minus(plan->census.garbage, dead) > busy_limit(gc, plan->census.live);
}

/* Steps 2 to 5, as far as they pay. COMPACTED: step 1 has rewritten all runs. */
[[nodiscard]] static int reclaim(struct collector *gc, const struct goal *goal, struct plan *plan,
				 bool compacted)
{
	if (!goal->forced)
		plan_weigh_downloads(plan);
	if (gc->share_size > 0)
		plan_limit(plan, gc->share_size);
	if (goal->percent == LIVE_PERCENT_BUSY) {
		if (needs_copies(gc, plan, compacted))
			atomic_store(&gc->deferred, plan_defer(plan, allowance(gc, &plan->census)));
		else if (compacted)
			return 0;
		else
			plan_keep_dead(plan);
	}
	if (!pays(gc, goal, plan, false))
		return 0;
	if (compacted || plan->count > 0 || gc_reaches(gc, goal))
		return follow_plan(gc, goal, plan);
	return checkpoint(gc, COMPACT_ALL, nullptr);
}

/* If the collection was IDLE to its end, the next idle one waits for more garbage than it has left. */
static void note_declined(struct collector *gc, bool idle)
{
	struct census_record census = log_census(gc->log);
	const uint64_t left = size_minus(census_stored(gc), census.live);

	census.declined = idle ? left : min_u64(left, census.declined);
	log_set_census(gc->log, census);
}

int gc_collect(struct collector *gc, const struct goal *goal)
{
	const uint64_t stored = census_stored(gc), freed = atomic_exchange(&gc->log->garbage, 0);
	const bool compacts = goal->forced || gc_rewrite_cost(gc) == 0;
	struct plan plan = {.count = 0};

	atomic_store(&gc->copied, 0);
	atomic_store(&gc->to_copy, 0);
	atomic_store(&gc->running, true);
	atomic_store(&gc->deferred, 0);
	gc->idle_recount_at = gc->retry_ms = gc->forgone = gc->allocated_peak = 0;
	gc->partly_sorted = false;
	/* A memtable that a failed checkpoint left frozen lacks the latest deletions. */
	int r = gc->index->frozen ? checkpoint(gc, COMPACT_NEWEST, nullptr) : 0;
	if (r == 0)
		r = checkpoint(gc, compacts ? COMPACT_ALL : COMPACT_NEWEST, nullptr);
	if (r == 0)
		r = plan_make(gc, goal, &plan);
	if (r == 0) {
		atomic_store(&gc->counted, plan.census.live);
		r = reclaim(gc, goal, &plan, compacts);
		data_drop_next(gc->log);
		gc->forgone = r == 0 ? gain_left(goal, &plan) : 0;
	}
	if (gc_is_interrupted(gc)) /* the next mount must try again */
		atomic_fetch_add(&gc->log->garbage, freed);
	note_declined(gc, r == 0 && goal->yields && !plan.limited && !is_disturbed(gc) &&
				  !is_stopping(gc));
	/* That would take a waiting writer's space. At worst, the next mount repeats the census. */
	if (!atomic_load(&gc->writer_collects))
		(void)usage_save(gc);
	atomic_store(&gc->reclaimable, r == 0 ? gain_of(&plan) + atomic_load(&gc->deferred) : 0);
	plan_done(&plan);
	segments_free_retired(gc->index);
	free_space_size_reserve(gc);
	atomic_fetch_add(&gc->freed, size_minus(stored, census_stored(gc)));
	atomic_fetch_add(&gc->collections, 1);
	atomic_store(&gc->running, false);
	return r;
}

int gc_run(struct collector *gc, bool always)
{
	const struct goal goal = {.percent = always ? LIVE_PERCENT_IDLE : LIVE_PERCENT_BUSY,
				  .forced = always};
	int r = 0;

	if (gc->log->read_only)
		return -EROFS;
	mutex_lock(&gc->lock);
	if (always || census_stored(gc) > gc->garbage_min) {
		r = gc_collect(gc, &goal);
	} else {
		atomic_store(&gc->log->garbage, 0);
		atomic_store(&gc->deferred, 0);
		gc->idle_recount_at = 0;
	}
	mutex_unlock(&gc->lock);
	return r;
}

/*
 * Only the segments that exist at the start must lose their dead bytes, because writers keep making more.
 * A victim survives a pass if a writer has staged pages in it, or if it turns out to be corrupt.
 * A further pass also merges what the last one has sorted in separate batches.
 */
int gc_run_all(struct collector *gc)
{
	struct goal goal = {.percent = LIVE_PERCENT_ALL, .forced = true, .defragments = true};
	uint64_t copied = 0;

	int r = gc->log->read_only ? -EROFS : writeback_all(gc->files, false);
	if (r < 0)
		return r;
	mutex_lock(&gc->lock); /* a collection in progress may still copy deleted data */
	goal.horizon = segments_count(gc->index);
	mutex_unlock(&gc->lock);
	for (int pass = 0; pass < PASSES_MAX; pass++) {
		r = data_segment_end(gc->log);
		if (r == 0)
			r = writeback_all(gc->files, false);
		if (r < 0)
			return r;
		mutex_lock(&gc->lock);
		r = gc_collect(gc, &goal);
		goal.defragments = gc->partly_sorted && !is_stopping(gc);
		copied += atomic_fetch_add(&gc->copied, copied);
		mutex_unlock(&gc->lock);
		if (r != -EBUSY && (r < 0 || !goal.defragments))
			break;
	}
	return r;
}

int gc_run_short(struct collector *gc)
{
	const struct goal goal = {
		.percent = LIVE_PERCENT_IDLE, .use = USE_GROWTH, .size = FULL_SIZE};

	mutex_lock(&gc->lock);
	int r = gc_collect(gc, &goal);
	mutex_unlock(&gc->lock);
	return r;
}

/* Under gc.lock. log.garbage is an upper bound, so a census is needed only when it has grown. */
[[nodiscard]] static int collect_idle(struct collector *gc)
{
	const uint64_t estimate = atomic_load(&gc->log->garbage);
	struct census census;

	if (estimate < gc->idle_recount_at || census_stored(gc) <= idle_limit(gc, 0))
		return 0;
	int r = census_take(gc, &(struct census_request){.pause = gc_keep_up}, &census);
	if (r < 0)
		return r;
	if (census.garbage <= idle_limit(gc, census.live)) {
		/* A deletion also lowers the limit. */
		gc->idle_recount_at =
			estimate + (idle_limit(gc, census.live) - census.garbage) / 2 + 1;
		return 0;
	}
	r = gc_collect(gc, &(struct goal){.percent = LIVE_PERCENT_IDLE, .yields = true});
	if (r == 0) /* what is left cannot be collected, for example because it is corrupt */
		gc->idle_recount_at = gc->garbage_min / 8 + 1;
	return r;
}

/* Under gc.lock. The saved census decides, so a mount alone causes no scan. */
[[nodiscard]] static int collect_idle_large(struct collector *gc)
{
	constexpr int RETRY_SHARE = 50;
	constexpr int RETRY_MS_MAX = 3600 * 1000;
	const uint64_t stored = census_stored(gc), start_ms = clock_now_ms();
	const struct census_record census = estimate_census(gc, stored);
	const uint64_t garbage = stored - census.live;

	if (census.time_s == 0 || start_ms < gc->idle_retry_ms || index_is_remote(gc->index) ||
	    log_is_untouched(gc->log) ||
	    garbage <= max_u64(idle_limit(gc, census.live),
			       census.declined + usage_tolerance(gc, census.live)))
		return 0;
	int r = gc_collect(gc, &(struct goal){.percent = LIVE_PERCENT_IDLE, .yields = true});
	if (r < 0)
		gc->idle_retry_ms =
			start_ms + min_u64(RETRY_SHARE * (clock_now_ms() - start_ms), RETRY_MS_MAX);
	return r;
}

int gc_run_idle(struct collector *gc)
{
	mutex_lock(&gc->lock);
	int r = gc_is_large(gc) ? collect_idle_large(gc) : collect_idle(gc);
	mutex_unlock(&gc->lock);
	return r;
}

/* A short mount is never idle. Its stop waits for the upload of the copies, so they are limited too. */
int gc_run_share(struct collector *gc)
{
	if (!checkpoint_is_ours(gc) || atomic_load(&gc->runs_size) > SHARE_RUNS_MAX)
		return 0;
	gc->share_size = max_u64(size_minus(census_stored(gc), gc->stored_at_open), SHARE_SIZE_MIN);
	atomic_store(&gc->grace_ms, clock_now_ms() + SHARE_MS);
	const int r = gc_is_large(gc) ? collect_idle_large(gc) : collect_idle(gc);
	atomic_store(&gc->grace_ms, 0);
	gc->share_size = gc->idle_recount_at = 0;
	return r;
}

/* Whatever garbage the tree may tolerate, an upload skips deleted data only once its segment is removed. */
int gc_run_deleted(struct collector *gc)
{
	int r = 0;

	if (gc->log->options->only_copy || !mutex_trylock(&gc->lock))
		return 0;
	mutex_lock(&gc->log->lock);
	const struct totals totals = log_totals(gc->log);
	mutex_unlock(&gc->log->lock);
	const uint64_t allocated = totals_are_known(totals) ? totals.allocated : gc->allocated_peak;
	if (size_minus(gc->allocated_peak, allocated) >
		    GARBAGE_MIN + DEAD_REWRITES * gc_rewrite_cost(gc) &&
	    atomic_load(&gc->deferred) == 0 && !index_is_remote(gc->index)) {
		const uint64_t garbage = atomic_load(&gc->log->garbage),
			       freed = atomic_load(&gc->freed);
		r = gc_collect(gc, &(struct goal){.percent = LIVE_PERCENT_DELETED});
		/* The rest still counts towards the next collection. */
		atomic_fetch_add(&gc->log->garbage,
				 size_minus(garbage, atomic_load(&gc->freed) - freed));
	}
	gc->allocated_peak = max_u64(gc->allocated_peak, allocated);
	mutex_unlock(&gc->lock);
	return r;
}

/* log.garbage only guesses what snapshots held, and a crash during a collection resets it. */
int gc_run_census(struct collector *gc)
{
	struct census census;

	int r = usage_update(gc, &census);
	if (r <= 0)
		return r;
	if (!gc_is_large(gc) || !atomic_load(&gc->log->owned) || log_is_untouched(gc->log))
		return 1;
	if (census.dead > DEAD_REWRITES * gc_rewrite_cost(gc) + gc->garbage_min ||
	    size_minus(census.garbage, atomic_load(&gc->deferred)) >
		    2 * busy_limit(gc, census.live))
		r = gc_run(gc, false);
	return r < 0 ? r : 1;
}

uint64_t gc_snapshot_garbage(struct collector *gc, uint64_t number)
{
	const struct census_record census = log_census(gc->log);

	mutex_assert_held(&gc->log->lock);
	if (!gc_is_large(gc)) /* enough to make a collection due, which will count */
		return (uint64_t)1 << 43;
	/* What only a newer snapshot holds was freed after the census, and is in log.garbage. */
	if (number > census.newest_snapshot)
		return 0;
	return census.only_snapshots /
	       (free_space_is_exhausted(gc) ? 1 : gc->index->snapshot_count);
}

bool gc_is_due(struct collector *gc)
{
	const uint64_t changed = atomic_load(&gc->log->garbage);
	const uint64_t deferred = atomic_load(&gc->deferred);
	/* gc.live includes deferred garbage to which older runs still point. */
	const uint64_t live = atomic_load(deferred ? &gc->counted : &gc->live);

	if (changed > gc->garbage_min && changed > live / 2)
		return true;
	/* Growing files, atoms or other programs may need the space by now. */
	return deferred > gc->garbage_min && deferred > free_space_without(gc, deferred) / 2;
}
