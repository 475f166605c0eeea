/*
 * Checkpoints that limit what damage can cost. A run has two copies but the log only one, so a change
 * moves into a run after a few minutes, at a stop, and as soon as its log is known to be damaged.
 */
#include <errno.h>

#include "engine/damage.h"
#include "tree/gc/collector.h"

constexpr int SMALL_LOG_SIZE = 1 << 20;
constexpr int SMALL_LOGS_MAX = 256;

/* Returns 1 if a run has a damaged copy, or a log segment that a mount reads is damaged. */
[[nodiscard]] static int find_damage(struct collector *gc)
{
	CLEANUP(segment_ranges_done) struct segment_ranges damage = {};
	const struct run_set *set = gc->index->run_set;
	struct engine_segment_info info;

	for (unsigned i = 0; i < set->count; i++) {
		if (run_redundancy(gc->engine, set->runs[i]) == RUN_DEGRADED)
			return 1;
	}
	int r = engine_damage_list(gc->engine, ENGINE_DAMAGE_ANY, &damage);
	for (size_t i = 0; r == 0 && i < damage.count; i++) {
		struct engine_segment *segment =
			engine_segment_find_stored(gc->engine, &damage.items[i].segment);
		if (!segment)
			continue;
		engine_segment_info(gc->engine, segment, &info);
		mutex_lock(&gc->log->lock);
		r = log_is_replayed(gc->log, info.class, &info.uuid);
		mutex_unlock(&gc->log->lock);
	}
	return r;
}

int checkpoint_if_damaged(struct collector *gc)
{
	int r = find_damage(gc);
	if (r <= 0)
		return r;
	if (gc->log->read_only)
		return -EROFS;
	r = free_space_fits_checkpoint(gc) ? checkpoint(gc, COMPACT_REPAIR, nullptr) : -ENOSPC;
	/* The first checkpoint may have its replay point in the damaged segment. */
	if (r == 0)
		r = find_damage(gc);
	if (r == 1)
		r = checkpoint(gc, COMPACT_REPAIR, nullptr);
	return r < 0 ? r : 1;
}

/* Each checkpoint ends a log segment, which its small files keep live without causing garbage. */
static uint64_t count_small_logs(struct collector *gc)
{
	struct engine_segment_info info;
	uint64_t count = 0;

	for (const struct tree_segment *segment = segment_after(gc->index, 0); segment;
	     segment = segment_after(gc->index, segment->number)) {
		if (segment->class != ENGINE_CLASS_TREE_LOG || !segment->engine)
			continue;
		engine_segment_info(gc->engine, segment->engine, &info);
		count += info.length < SMALL_LOG_SIZE && info.remote <= SMALL_SEGMENT_GAIN;
	}
	return count;
}

/* Merging them rewrites all runs, so a larger tree waits for more. */
static void merge_small_logs(struct collector *gc)
{
	const uint64_t count = count_small_logs(gc);

	gc->small_logs_left = gc_is_large(gc) ? min_u64(gc->small_logs_left, count) : 0;
	if (count - gc->small_logs_left <=
	    max_u64(SMALL_LOGS_MAX, 2 * gc_rewrite_cost(gc) / SMALL_SEGMENT_GAIN))
		return;
	/* After a failure, a later checkpoint retries. */
	(void)gc_collect(gc, &(struct goal){.percent = LIVE_PERCENT_IDLE, .yields = true});
	gc->small_logs_left = count_small_logs(gc);
}

int checkpoint_if_old(struct collector *gc, uint64_t now_ms)
{
	segments_free_retired(gc->index); /* what other checkpoints have detached */
	if (!checkpoint_is_old(gc, now_ms) || !checkpoint_is_possible(gc))
		return 0;
	int r = checkpoint(gc, COMPACT_NEWEST, nullptr);
	if (r == 0)
		merge_small_logs(gc);
	return r;
}

int checkpoint_for_stop(struct collector *gc, bool collects)
{
	mutex_lock(&gc->log->lock);
	const bool has_logged = gc->log->segment != nullptr;
	mutex_unlock(&gc->log->lock);
	if (!has_logged || !checkpoint_has_changes(gc) || !checkpoint_is_possible(gc) ||
	    index_is_remote(gc->index))
		return 0;
	int r = log_commit(gc->log, true, nullptr, nullptr); /* in case of a kill below */
	if (r == 0 && gc->index->frozen)
		r = checkpoint(gc, COMPACT_SMALL, nullptr);
	if (r == 0 && checkpoint_has_changes(gc))
		r = checkpoint(gc, COMPACT_SMALL, nullptr);
	if (r == 0 && collects)
		(void)gc_run_share(gc); /* after a failure, the garbage waits for the next mount */
	return r;
}
