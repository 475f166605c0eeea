/*
 * A census scans the index, and counts each live byte once. It writes nothing and blocks no
 * transaction, so it is exact only in an idle tree. It guides the collector, but removes nothing.
 *
 * One scan gives each segment a tally (tally.h), which is exact unless extents overlap. In a small
 * tree, or on request, further scans sort the extents of the segments that are in doubt.
 */
#include <errno.h>

#include "engine/changes.h"
#include "engine/damage.h"
#include "tree/gc/collector.h"
#include "tree/gc/tally.h"

#include "base/clock.h"

uint64_t census_stored(struct collector *gc)
{
	return engine_shares(gc->engine).file_bytes;
}

uint64_t census_others(struct collector *gc)
{
	return engine_shares(gc->engine).other_bytes;
}

struct scan {
	struct collector *gc;
	const struct census_request *request;
	struct tallies tallies;
	struct census_record record;
	uint64_t items;
	/* Of the further scans: */
	struct span_set spans;
	bool only_present;
};

[[nodiscard]] static int pause_if_due(struct scan *scan)
{
	return ++scan->items % PAUSE_ITEMS == 0 && scan->request->pause
		       ? scan->request->pause(scan->gc)
		       : 0;
}

static void check_damage(struct collector *gc, const struct extent *extent,
			 struct candidate *candidate)
{
	if (!candidate || candidate->damage != DAMAGE_DEAD)
		return;
	const uint64_t from = pointer_offset(extent->pointer);
	const struct segment_range range = {candidate->segment->uuid, from,
					    from + extent_stored(extent)};
	if (engine_damage_find(gc->engine, ENGINE_DAMAGE_ANY, &range, nullptr))
		candidate->damage = DAMAGE_LIVE;
}

static int tally_item(void *arg, const struct item *item, bool present)
{
	struct scan *scan = arg;
	struct extent_map map;
	const unsigned count = item_map(item, &map) ? map.count : 0;
	const bool scattered = present && count > 0 && map_is_scattered(&map);
	/* A run stores each item with its sequence number, in two copies. */
	const uint64_t size = 2 * (ITEM_HEADER_SIZE + sizeof(uint64_t) + item->value.size);

	scan->record.metadata += size;
	if (present) {
		scan->record.totals.files += item_is_file(item);
		scan->record.totals.allocated += item_allocated(item);
	} else {
		scan->record.only_snapshots += size;
	}
	for (unsigned i = 0; i < count; i++) {
		const struct extent *extent = &map.extents[i];
		struct tally *tally = tally_of(&scan->tallies, pointer_segment(extent->pointer));
		if (!tally || tally_add(&scan->tallies, tally, extent, present) < 0)
			return -ENOMEM;
		check_damage(scan->gc, extent, tally->candidate);
		if (scattered && tally->candidate)
			tally->candidate->scatter = SCATTER_SEEN;
	}
	return pause_if_due(scan);
}

[[nodiscard]] static int tally_all(struct scan *scan)
{
	for (size_t i = 0; i < scan->request->count; i++) {
		struct candidate *candidate = &scan->request->segments[i];
		struct tally *tally = tally_of(&scan->tallies, candidate->segment->number);
		if (!tally)
			return -ENOMEM;
		tally->candidate = candidate;
	}
	int r = index_retained(scan->gc->index, tally_item, scan);
	tallies_finish(&scan->tallies);
	return r;
}

/* ---- Exact counts ---------------------------------------------------------------------------- */

static int add_spans(void *arg, const struct item *item, bool present)
{
	struct scan *scan = arg;
	struct extent_map map;
	const unsigned count = (present || !scan->only_present) && item_map(item, &map) ? map.count
											: 0;

	for (unsigned i = 0; i < count; i++) {
		const struct extent *extent = &map.extents[i];
		const struct tally *tally =
			tally_of(&scan->tallies, pointer_segment(extent->pointer));
		if (!tally || (tally->unordered && span_set_add(&scan->spans, extent->pointer,
								extent_stored(extent), 0) < 0))
			return -ENOMEM;
	}
	return pause_if_due(scan);
}

[[nodiscard]] static int count_span(struct scan *scan, const struct span *span)
{
	struct tally *tally = tally_of(&scan->tallies, pointer_segment(span->pointer));

	if (!tally)
		return -ENOMEM;
	if (scan->only_present) {
		tally->present += span->size;
	} else {
		tally->live += span->size;
		tally->spans++;
	}
	return 0;
}

/* Memory is bounded: if the spans do not fit, further passes count the remaining segments. */
[[nodiscard]] static int count_spans(struct scan *scan)
{
	uint64_t begin = 0;
	int r;

	do {
		scan->spans = (struct span_set){.count_max = SPANS_MAX, .begin = begin};
		r = index_retained(scan->gc->index, add_spans, scan);
		(void)span_set_merge(&scan->spans);
		for (size_t i = 0; r == 0 && i < scan->spans.count; i++)
			r = count_span(scan, &scan->spans.spans[i]);
		begin = scan->spans.end;
		span_set_done(&scan->spans);
	} while (r == 0 && begin);
	return r;
}

/* The present comes last, so that bytes written meanwhile do not count for the snapshots. */
[[nodiscard]] static int count_exactly(struct scan *scan)
{
	bool any = false, any_past = false;

	for (struct tally *tally = scan->tallies.first; tally; tally = tally->next) {
		if (!tally->unordered)
			continue;
		tally->live = tally->present = tally->spans = 0;
		any = true;
		any_past |= tally->bytes[SEEN_IN_PAST] > 0;
	}
	int r = any ? count_spans(scan) : 0;
	scan->only_present = true;
	return r == 0 && any_past ? count_spans(scan) : r;
}

/* ---- Results --------------------------------------------------------------------------------- */

static void sum_tallies(struct scan *scan)
{
	scan->record.live = scan->record.metadata;
	for (const struct tally *tally = scan->tallies.first; tally; tally = tally->next) {
		scan->record.live += tally->live;
		if (tally->bytes[SEEN_IN_PAST] > 0)
			scan->record.only_snapshots += size_minus(tally->live, tally->present);
		if (tally->candidate) {
			tally->candidate->live += tally->live;
			tally->candidate->spans = tally->spans;
		}
	}
}

/* The segments into which SET points, but no live version. A lower bound. */
static uint64_t sum_dead(struct scan *scan, const struct run_set *set)
{
	uint64_t sum = 0;

	for (unsigned i = 0; i < set->count; i++) {
		for (size_t j = 0; j < set->runs[i]->ref_count; j++) {
			const struct segment_ref *ref = &set->runs[i]->refs[j];
			struct tally *tally = tally_of(&scan->tallies, ref->number);
			if (!tally || tally->live > 0 || ref->end <= tally->end)
				continue;
			sum += ref->end - tally->end;
			tally->end = ref->end;
		}
	}
	return sum;
}

/* If the index has not changed since CHANGES, the census has also found the exact totals. */
static void save(struct collector *gc, const struct census_record *record, uint64_t changes)
{
	log_set_census(gc->log, *record);
	if (gc->log->read_only || !mutex_trylock(&gc->log->lock))
		return;
	if (changes == atomic_load(&gc->index->changes))
		log_set_totals(gc->log, record->totals);
	mutex_unlock(&gc->log->lock);
}

int census_take(struct collector *gc, const struct census_request *request, struct census *ret)
{
	const uint64_t stored = census_stored(gc), changes = atomic_load(&gc->index->changes);
	struct scan scan = {.gc = gc, .request = request};
	struct census_record *record = &scan.record;

	atomic_fetch_add(&gc->censuses, 1);
	record->time_s = max_u64(1, (uint64_t)inode_now_ns() / SECOND_NS);
	record->freed = atomic_load(&gc->log->garbage);
	rwlock_rdlock(&gc->index->lock);
	record->newest_snapshot = gc->index->snapshot_count ? gc->index->snapshots[0] : 0;
	struct run_set *set = run_set_get(gc->index->run_set);
	rwlock_unlock(&gc->index->lock);
	tallies_init(&scan.tallies, stored);
	int r = tally_all(&scan);
	if (r == 0 && (request->exact || estimate_metadata(gc->index).runs < gc->large_size))
		r = count_exactly(&scan);
	if (r == 0) {
		sum_tallies(&scan);
		*ret = (struct census){.live = min_u64(stored, record->live),
				       .metadata = record->metadata,
				       .garbage = size_minus(stored, record->live),
				       .dead = sum_dead(&scan, set)};
		record->declined = min_u64(ret->garbage, log_census(gc->log).declined);
		save(gc, record, changes);
	}
	tallies_done(&scan.tallies);
	run_set_put(set);
	return r;
}
