/*
 * Giving space back. What was deleted or overwritten leaves bytes in segments that others still need.
 *
 *  1. A checkpoint merges all runs. What nobody sees any more is gone then, and so are the segments that had nothing else. The
 *     runs now say exactly what is needed of each segment.
 *  2. If much is still stored for nothing, segments that are mostly garbage are chosen as victims, and all runs are merged
 *     once more. What items need of victims is moved meanwhile, so that no run points there any more.
 *  3. Others have gone on making changes, and these have copied old maps. Each such map gets the new addresses by a change.
 *  4. Another checkpoint ends the replay of the old maps, and removes the victims.
 *
 * A map that step 3 misses keeps its victim until the next sweep. That costs space and never data, since the checkpoint alone
 * decides what may go.
 */
#include <errno.h>

#include "base/mutation.h"
#include "tree/core.h"

enum {
	VICTIM_PERCENT = 60,          /* a segment of which less is needed is emptied */
	VICTIM_SIZE_ALWAYS = 4 << 20, /* or one that is so short */
};

/* A sweep is worth its writing when so much more is stored than is needed. */
#define GARBAGE_MIN ((uint64_t)64 << 20)

/* ---- Victims -------------------------------------------------------------------------------- */

/* Bytes of the tree's segments. */
static uint64_t count_stored(struct tree *tree)
{
	struct engine_segment_info info;
	struct engine_segment *segment;
	uint32_t number = 0;
	uint64_t stored = 0;

	while ((segment = engine_segment_next(tree->engine, number))) {
		number = engine_segment_number(segment);
		engine_segment_info(tree->engine, segment, &info);
		if (engine_class_is_tree(info.class))
			stored += info.length;
	}
	return stored;
}

/* change_lock: whether what runs need of SEGMENT is worth moving. The log that a mount would replay stays in any case. */
static bool is_victim(struct tree *tree, struct tree_segment *segment)
{
	struct engine_segment_info info;

	if (!segment->engine || segment == tree->data ||
	    log_is_replayed(tree, segment->class, &segment->uuid))
		return false;
	engine_segment_info(tree->engine, segment->engine, &info);
	return !info.inherited && (segment->needed * 100 < info.length * VICTIM_PERCENT ||
				   info.length < VICTIM_SIZE_ALWAYS);
}

/* sweep_lock, after a checkpoint: as many as fit into half of what is free. False: there is none. */
static bool choose_victims(struct tree *tree)
{
	struct engine_stats stats;
	bool any = false;

	engine_stats(tree->engine, &stats);
	uint64_t room = stats.disk_available / 2;
	(void)pthread_mutex_lock(&tree->change_lock);
	for (uint32_t i = 1; i < segments_count(tree); i++) {
		struct tree_segment *segment = segment_by_number(tree, i);
		if (!segment)
			continue;
		segment->victim = is_victim(tree, segment) && segment->needed <= room;
		if (segment->victim)
			room -= segment->needed;
		any |= segment->victim;
	}
	(void)pthread_mutex_unlock(&tree->change_lock);
	return any;
}

/* ---- The sweep ------------------------------------------------------------------------------ */

/* sweep_lock: the segment where pages go may be mostly garbage itself. */
MUST_CHECK static int end_garbage(struct tree *tree)
{
	struct engine_segment_info info;

	(void)pthread_mutex_lock(&tree->change_lock);
	const struct tree_segment *data = tree->data;
	(void)pthread_mutex_unlock(&tree->change_lock);
	if (!data)
		return 0;
	engine_segment_info(tree->engine, data->engine, &info);
	return data->needed * 100 < info.length * VICTIM_PERCENT ? data_end(tree) : 0;
}

/* sweep_lock: steps 2 to 4. */
MUST_CHECK static int empty_victims(struct tree *tree)
{
	struct moves *moves = NULL;

	int r = moves_new(tree, &moves);
	if (r == 0)
		r = checkpoint(tree, MERGE_ALL, moves);
	bool changed = atomic_load(&tree->logged) > 0;
	if (r == 0 && changed && !mutated(MUTATE_TREE_KEEPS_OLD_ADDRESSES))
		r = move_changed(moves);
	moves_free(moves);
	return r == 0 && changed ? checkpoint(tree, MERGE_NEWEST, NULL) : r;
}

/* sweep_lock */
MUST_CHECK static int sweep(struct tree *tree, bool always)
{
	int r = checkpoint(tree, MERGE_ALL, NULL);
	if (r < 0)
		return r;
	uint64_t needed = count_needed(tree);
	if (!always && count_stored(tree) <= needed + needed / 2 + GARBAGE_MIN)
		return 0;
	r = end_garbage(tree);
	return r == 0 && choose_victims(tree) ? empty_victims(tree) : r;
}

int tree_sweep(struct tree *tree, bool always)
{
	int r = 0;

	if (tree->read_only)
		return -EROFS;
	(void)pthread_mutex_lock(&tree->sweep_lock);
	atomic_store(&tree->changed, 0); /* what fails is tried again when more has changed */
	if (always || count_stored(tree) > GARBAGE_MIN)
		r = sweep(tree, always);
	(void)pthread_mutex_unlock(&tree->sweep_lock);
	return r;
}

bool sweep_is_due(struct tree *tree)
{
	uint64_t changed = atomic_load(&tree->changed);
	return changed > GARBAGE_MIN && changed > atomic_load(&tree->needed) / 2;
}
