/*
 * Checkpoints that limit what damage can cost. A run has two copies but the log only one, so a change
 * moves into a run after a few minutes, at a stop, and as soon as its log is known to be damaged.
 */
#include <errno.h>

#include "engine/damage.h"
#include "tree/gc/collector.h"

enum { SMALL_LOG_SIZE = 1 << 20, SMALL_LOGS_MAX = 256 };

/* A failed checkpoint leaves its frozen memtable. */
static bool has_changes(const struct collector *gc)
{
	return gc->index->frozen || atomic_load(&gc->log->replay_size) > 0;
}

static bool may_write(struct collector *gc)
{
	return !gc->log->read_only && engine_check_writable(gc->engine, NULL) == 0 &&
	       free_space_fits_checkpoint(gc);
}

/* Returns 1 if a run has a damaged copy, or a log segment that a mount reads is damaged. */
MUST_CHECK static int find_damage(struct collector *gc)
{
	CLEANUP(segment_ranges_done) struct segment_ranges damage = {0};
	const struct run_set *set = gc->index->run_set;
	struct engine_segment_info info;

	for (unsigned i = 0; i < set->count; i++) {
		if (run_redundancy(gc->engine, set->runs[i]) == RUN_DEGRADED)
			return 1;
	}
	int r = engine_damage_list(gc->engine, ENGINE_DAMAGE_ANY, &damage);
	for (size_t i = 0; r == 0 && i < damage.count; i++) {
		struct engine_segment *segment =
			engine_segment_find(gc->engine, &damage.items[i].segment);
		if (!segment)
			continue;
		engine_segment_info(gc->engine, segment, &info);
		(void)pthread_mutex_lock(&gc->log->lock);
		r = log_is_replayed(gc->log, info.class, &info.uuid);
		(void)pthread_mutex_unlock(&gc->log->lock);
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
	r = free_space_fits_checkpoint(gc) ? checkpoint(gc, COMPACT_REPAIR, NULL) : -ENOSPC;
	/* The first checkpoint may have its replay point in the damaged segment. */
	if (r == 0)
		r = find_damage(gc);
	if (r == 1)
		r = checkpoint(gc, COMPACT_REPAIR, NULL);
	return r < 0 ? r : 1;
}

/* Each checkpoint ends a log segment, which its small files keep live without causing garbage. */
static bool has_many_small_logs(struct collector *gc)
{
	struct engine_segment_info info;
	unsigned count = 0;

	for (const struct tree_segment *segment = segment_after(gc->index, 0); segment;
	     segment = segment_after(gc->index, segment->number)) {
		if (segment->class != ENGINE_CLASS_TREE_LOG || !segment->engine)
			continue;
		engine_segment_info(gc->engine, segment->engine, &info);
		count += info.length < SMALL_LOG_SIZE;
	}
	return count > SMALL_LOGS_MAX;
}

int checkpoint_if_old(struct collector *gc, uint64_t now_ms)
{
	if (!has_changes(gc))
		return 0;
	if (gc->checkpoint_due_ms == 0)
		gc->checkpoint_due_ms = now_ms + CHECKPOINT_AGE_MS;
	if ((now_ms < gc->checkpoint_due_ms && !gc->index->frozen) || !may_write(gc))
		return 0;
	int r = checkpoint(gc, COMPACT_NEWEST, NULL);
	if (r == 0 && has_many_small_logs(gc)) /* after a failure, the next checkpoint retries */
		(void)!gc_collect(gc, &(struct goal){.percent = LIVE_PERCENT_IDLE, .yields = true});
	return r;
}

int checkpoint_for_stop(struct collector *gc)
{
	(void)pthread_mutex_lock(&gc->log->lock);
	const bool has_logged = gc->log->segment != NULL;
	(void)pthread_mutex_unlock(&gc->log->lock);
	if (!has_logged || !has_changes(gc) || !may_write(gc) || index_is_remote(gc->index))
		return 0;
	int r = log_commit(gc->log, true, NULL, NULL); /* in case of a kill below */
	if (r == 0 && gc->index->frozen)
		r = checkpoint(gc, COMPACT_SMALL, NULL);
	return r == 0 && has_changes(gc) ? checkpoint(gc, COMPACT_SMALL, NULL) : r;
}
