/*
 * Garbage collection reclaims segments that are only partly live. All under gc.lock:
 *
 *  1. Compact all runs. This removes dead segments, and yields the live bytes of the others.
 *  2. If much garbage remains, choose mostly dead segments as victims. Compact again, and
 *     relocate their live data on the way, so that no run points into them.
 *  3. Concurrent transactions have copied old extents. Rewrite each such map in a transaction.
 *  4. A last checkpoint moves the replay point past the old maps, and removes the victims.
 *
 * A map that step 3 misses keeps its victim until the next collection. That costs space but never
 * data, because only a checkpoint decides which segments are dead.
 */
#include <errno.h>
#include <stdlib.h>

#include "tree/gc/collector.h"

enum {
	VICTIM_PERCENT = 60,          /* a segment with a smaller live share is a victim */
	VICTIM_SIZE_ALWAYS = 4 << 20, /* and so is any segment below this size */
};

/* Less garbage than this does not justify a collection. */
#define GARBAGE_MIN ((uint64_t)64 << 20)

int gc_new(struct file_table *files, struct collector **ret)
{
	struct collector *gc = *ret = calloc(1, sizeof(*gc));

	if (!gc)
		return -ENOMEM;
	gc->files = files;
	gc->log = files->log;
	gc->index = files->index;
	gc->engine = files->log->engine;
	(void)pthread_mutex_init(&gc->lock, NULL);
	return 0;
}

void gc_free(struct collector *gc)
{
	if (!gc)
		return;
	free(gc->read_points);
	(void)pthread_mutex_destroy(&gc->lock);
	free(gc);
}

/* ---- Victims -------------------------------------------------------------------------------- */

/* Returns the total size of the tree's segments. */
static uint64_t count_stored(struct collector *gc)
{
	struct engine_segment_info info;
	struct engine_segment *segment;
	uint32_t number = 0;
	uint64_t stored = 0;

	while ((segment = engine_segment_next(gc->engine, number))) {
		number = engine_segment_number(segment);
		engine_segment_info(gc->engine, segment, &info);
		if (engine_class_is_tree(info.class))
			stored += info.length;
	}
	return stored;
}

/* Requires log.lock. Log segments that replay still needs are never victims. */
static bool is_victim(struct collector *gc, struct tree_segment *segment)
{
	struct engine_segment_info info;

	if (!segment->engine || segment == gc->log->data ||
	    log_is_replayed(gc->log, segment->class, &segment->uuid))
		return false;
	engine_segment_info(gc->engine, segment->engine, &info);
	return !info.inherited && (segment->live * 100 < info.length * VICTIM_PERCENT ||
				   info.length < VICTIM_SIZE_ALWAYS);
}

/* Marks victims whose live data fits in half of the free space. Returns false if there are none. */
static bool choose_victims(struct collector *gc)
{
	struct engine_stats stats;
	bool any = false;

	engine_stats(gc->engine, &stats);
	uint64_t budget = stats.disk_available / 2;
	(void)pthread_mutex_lock(&gc->log->lock);
	for (uint32_t i = 1; i < segments_count(gc->index); i++) {
		struct tree_segment *segment = segment_by_number(gc->index, i);
		if (!segment)
			continue;
		segment->victim = is_victim(gc, segment) && segment->live <= budget;
		if (segment->victim)
			budget -= segment->live;
		any |= segment->victim;
	}
	(void)pthread_mutex_unlock(&gc->log->lock);
	return any;
}

/* ---- Collecting ------------------------------------------------------------------------------ */

/* Ends the open data segment if it is mostly garbage, so that it can become a victim. */
MUST_CHECK static int end_garbage(struct collector *gc)
{
	struct engine_segment_info info;

	(void)pthread_mutex_lock(&gc->log->lock);
	const struct tree_segment *data = gc->log->data;
	(void)pthread_mutex_unlock(&gc->log->lock);
	if (!data)
		return 0;
	engine_segment_info(gc->engine, data->engine, &info);
	return data->live * 100 < info.length * VICTIM_PERCENT ? data_segment_end(gc->log) : 0;
}

/* Steps 2 to 4. */
MUST_CHECK static int empty_victims(struct collector *gc)
{
	struct relocation *relocation = NULL;

	int r = relocation_new(gc, &relocation);
	if (r == 0)
		r = checkpoint(gc, COMPACT_ALL, relocation);
	bool changed = atomic_load(&gc->log->replay_size) > 0;
	if (r == 0 && changed)
		r = relocate_changed(relocation);
	relocation_free(relocation);
	return r == 0 && changed ? checkpoint(gc, COMPACT_NEWEST, NULL) : r;
}

MUST_CHECK static int collect(struct collector *gc, bool always)
{
	int r = checkpoint(gc, COMPACT_ALL, NULL);
	if (r < 0)
		return r;
	uint64_t live = gc_count_live(gc);
	if (!always && count_stored(gc) <= live + live / 2 + GARBAGE_MIN)
		return 0;
	r = end_garbage(gc);
	return r == 0 && choose_victims(gc) ? empty_victims(gc) : r;
}

int gc_run(struct collector *gc, bool always)
{
	int r = 0;

	if (gc->log->read_only)
		return -EROFS;
	(void)pthread_mutex_lock(&gc->lock);
	atomic_store(&gc->log->garbage, 0); /* a failure is retried when there is more garbage */
	if (always || count_stored(gc) > GARBAGE_MIN)
		r = collect(gc, always);
	(void)pthread_mutex_unlock(&gc->lock);
	return r;
}

bool gc_is_due(struct collector *gc)
{
	uint64_t changed = atomic_load(&gc->log->garbage);
	return changed > GARBAGE_MIN && changed > atomic_load(&gc->live) / 2;
}
