/*
 * A census scans the index, and counts each live byte once. It writes nothing and blocks no
 * transaction, so it is exact only in an idle tree. It guides the collector, but removes nothing.
 */
#include <errno.h>

#include "base/clock.h"
#include "engine/damage.h"
#include "tree/gc/collector.h"

struct scan {
	struct span_set spans;
	uint64_t metadata;
	int result;
};

static bool note_item(void *arg, const struct item *item)
{
	struct scan *scan = arg;
	struct extent_map map;
	const unsigned count = item_map(item, &map) ? map.count : 0;

	/* A run stores each item with its sequence number, in two copies. */
	scan->metadata += 2 * (ITEM_HEADER_SIZE + sizeof(uint64_t) + item->value.size);
	for (unsigned i = 0; scan->result == 0 && i < count; i++)
		scan->result = span_set_add(&scan->spans, map.extents[i].pointer,
					    extent_stored(&map.extents[i]));
	return scan->result == 0;
}

static uint64_t sum_segments(struct collector *gc, bool of_tree)
{
	struct engine_segment_info info = {.number = 0};
	struct engine_segment *segment;
	uint64_t stored = 0;

	while ((segment = engine_segment_next(gc->engine, info.number))) {
		engine_segment_info(gc->engine, segment, &info);
		const bool is_tree =
			engine_class_is_tree(info.class) || info.class == ENGINE_CLASS_META ||
			(info.class == ENGINE_CLASS_RESTORED && uuid_is_ordered(&info.uuid));
		if (is_tree == of_tree)
			stored += info.length;
	}
	return stored;
}

uint64_t census_stored(struct collector *gc)
{
	return sum_segments(gc, true);
}

uint64_t census_others(struct collector *gc)
{
	return sum_segments(gc, false);
}

static void count_span(struct collector *gc, const struct span *span, struct candidate *candidate)
{
	candidate->live += span->size;
	candidate->spans++;
	if (candidate->damage != DAMAGE_DEAD)
		return;
	const uint64_t from = pointer_offset(span->pointer);
	const struct segment_range range = {candidate->segment->uuid, from, from + span->size};
	if (engine_damage_find(gc->engine, ENGINE_DAMAGE_ANY, &range, NULL))
		candidate->damage = DAMAGE_LIVE;
}

typedef int scan_fn(struct tree_index *index, item_fn *fn, void *arg);

/* Memory is bounded: if the spans do not fit, further passes count the remaining segments. */
MUST_CHECK static int census_of(struct collector *gc, scan_fn *scan_index,
				struct candidate *segments, size_t count, struct census *ret)
{
	const uint64_t stored = census_stored(gc);
	uint64_t begin = 0, data = 0;
	int r;

	do {
		struct scan scan = {.spans = {.count_max = SPANS_MAX, .begin = begin}};
		r = scan_index(gc->index, note_item, &scan);
		r = r < 0 ? r : scan.result;
		data += span_set_merge(&scan.spans);
		for (size_t i = 0; i < scan.spans.count; i++) {
			const uint32_t number = pointer_segment(scan.spans.spans[i].pointer);
			if (!segments || number >= count)
				break;
			count_span(gc, &scan.spans.spans[i], &segments[number]);
		}
		ret->metadata = scan.metadata;
		begin = scan.spans.end;
		span_set_done(&scan.spans);
	} while (r == 0 && begin);
	ret->live = size_min(stored, data + ret->metadata);
	ret->garbage = stored - ret->live;
	return r;
}

int census_take(struct collector *gc, struct candidate *segments, size_t count, struct census *ret)
{
	return census_of(gc, index_retained, segments, count, ret);
}

/* ---- Cached counts --------------------------------------------------------------------------- */

enum {
	RECOUNT_SHARE = 50,     /* recounts take at most one part in this many of the time */
	RECOUNT_QUICK_MS = 100, /* a slower one is left to the collector thread */
};

static bool count_file(void *arg, const struct item *item)
{
	struct usage *usage = arg;

	usage->files += key_is_file(item->key);
	usage->allocated += item_allocated(item);
	return true;
}

/* Changes whenever the counts may have. */
static uint64_t generation(struct collector *gc)
{
	return atomic_load(&gc->index->changes) + engine_segments_removed(gc->engine);
}

/* Follows the census of USAGE, so that bytes written meanwhile do not count for the snapshots. */
MUST_CHECK static int count_only_snapshots(struct collector *gc, struct usage *usage)
{
	struct census present;
	int64_t newest_ns;

	if (snapshots_count(gc->index, &newest_ns) == 0)
		return 0;
	int r = census_of(gc, index_all, NULL, 0, &present);
	if (r == 0)
		usage->only_snapshots = size_minus(usage->census.live, present.live);
	return r;
}

int usage_recount(struct collector *gc)
{
	struct usage usage = {.known = true,
			      .generation = generation(gc),
			      .collections = atomic_load(&gc->collections)};
	const uint64_t start_ms = clock_now_ms();

	int r = gc->log->read_only ? promises_sum(gc, &usage.allocated) : 0;
	if (r == 0)
		r = index_all(gc->index, count_file, &usage);
	usage.files_added = atomic_load(&gc->log->files_added);
	if (r == 0)
		r = census_take(gc, NULL, 0, &usage.census);
	if (r == 0)
		r = count_only_snapshots(gc, &usage);
	if (r < 0)
		return r;
	usage.counted_ms = clock_now_ms();
	usage.took_ms = usage.counted_ms - start_ms;
	(void)pthread_mutex_lock(&gc->usage_lock);
	gc->usage = usage;
	(void)pthread_mutex_unlock(&gc->usage_lock);
	return 0;
}

static struct usage cached_usage(struct collector *gc)
{
	(void)pthread_mutex_lock(&gc->usage_lock);
	const struct usage usage = gc->usage;
	(void)pthread_mutex_unlock(&gc->usage_lock);
	return usage;
}

MUST_CHECK static int refresh(struct collector *gc, bool has_thread)
{
	const struct usage usage = cached_usage(gc);
	/* A small tree is always counted: a scan that was slow there has only been preempted. */
	const bool small = atomic_load(&gc->index->memtable_size) + usage.census.metadata <
			   (1 << 20);

	if (usage.known && usage.generation == generation(gc))
		return 0;
	if (index_is_remote(gc->index))
		return usage.known ? 0 : -EREMOTE;
	if (!usage.known || small)
		return usage_recount(gc);
	if (usage.collections == atomic_load(&gc->collections) &&
	    clock_now_ms() - usage.counted_ms < RECOUNT_SHARE * usage.took_ms)
		return 0;
	if (!has_thread || usage.took_ms <= RECOUNT_QUICK_MS)
		return usage_recount(gc);
	atomic_store(&gc->recount_wanted, true);
	return 0;
}

int usage_get(struct collector *gc, bool has_thread, struct tree_usage *ret)
{
	int r = refresh(gc, has_thread);
	if (r < 0)
		return r;
	const struct usage usage = cached_usage(gc);
	const int64_t files =
		(int64_t)usage.files + atomic_load(&gc->log->files_added) - usage.files_added;
	*ret = (struct tree_usage){.files = files > 0 ? (uint64_t)files : 0,
				   .live = usage.census.live,
				   .only_snapshots = usage.only_snapshots,
				   .garbage = usage.census.garbage,
				   .promised = atomic_load(&gc->promised)};
	(void)pthread_rwlock_rdlock(&gc->index->lock);
	ret->snapshots = gc->index->snapshot_count;
	(void)pthread_rwlock_unlock(&gc->index->lock);
	return 0;
}

int usage_allocated(struct collector *gc, uint64_t *ret)
{
	int r = refresh(gc, false);
	if (r == 0)
		*ret = cached_usage(gc).allocated;
	return r;
}
