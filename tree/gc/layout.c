/*
 * The order in which the collector stores data, and which segments are out of that order.
 *
 * File order is by inode and offset. Extents that overlap form one span, which stays whole and takes the
 * place of its first user, so nothing is stored twice. What only snapshots see comes last.
 *
 *   span.order:   | 1 bit: only snapshots | 25 bits: the rank of the extent map | 6 bits: the page |
 */
#include <stdlib.h>

#include "tree/gc/collector.h"

enum { RANKS = 1 << 25 };

struct layout_scan {
	struct collector *gc;
	struct span_set *spans;
	uint64_t items;
	uint32_t rank; /* of the maps that point into a victim; a wrap-around only costs order */
};

static int add_extents(void *arg, const struct item *item, bool present)
{
	struct layout_scan *scan = arg;
	struct extent_map map;
	const unsigned count = item_map(item, &map) ? map.count : 0;
	const uint32_t rank = scan->rank, order = (present ? rank : RANKS + rank) * CHUNK_PAGES;
	int r = ++scan->items % PAUSE_ITEMS == 0 ? gc_keep_up(scan->gc) : 0;

	for (unsigned i = 0; r == 0 && i < count; i++) {
		const struct extent *extent = &map.extents[i];
		const struct tree_segment *segment =
			segment_by_number(scan->gc->index, pointer_segment(extent->pointer));
		if (!segment || !segment->victim)
			continue;
		r = span_set_add(scan->spans, extent->pointer, extent_stored(extent),
				 order + extent->first);
		scan->rank = (rank + 1) % RANKS;
	}
	return r;
}

int layout_spans(struct collector *gc, struct span_set *spans)
{
	return index_retained(gc->index, add_extents,
			      &(struct layout_scan){.gc = gc, .spans = spans});
}

/* ---- Scattered segments ---------------------------------------------------------------------- */

static uint32_t rank_of(const struct span *span)
{
	return span->order / CHUNK_PAGES;
}

static int by_order(const void *left, const void *right)
{
	const struct span *a = left, *b = right;
	return a->order < b->order ? -1 : a->order > b->order;
}

static int by_number(const void *key, const void *member)
{
	const struct span *span = key;
	const struct candidate *candidate = member;
	return (int)pointer_segment(span->pointer) - (int)candidate->segment->number;
}

/* A chunk is judged by the spans that it is the first to use. No rewrite would bring the others closer. */
static void mark_scattered(struct span_set *set, struct candidate *segments, size_t count)
{
	const struct span *spans = set->spans;

	if (span_set_merge(set) == 0)
		return;
	qsort(set->spans, set->count, sizeof(*spans), by_order);
	for (size_t first = 0, end; first < set->count && rank_of(&spans[first]) < RANKS;
	     first = end) {
		unsigned fragments = 1;
		for (end = first + 1;
		     end < set->count && rank_of(&spans[end]) == rank_of(&spans[first]); end++) {
			const struct span *before = &spans[end - 1];
			fragments += !pointer_follows(spans[end].pointer,
						      before->pointer + before->size, FRAGMENT_GAP);
		}
		for (size_t i = first; fragments >= SCATTERED_FRAGMENTS && i < end; i++) {
			struct candidate *c =
				bsearch(&spans[i], segments, count, sizeof(*segments), by_number);
			if (c && c->scatter != SCATTER_FIXABLE) {
				c->scatter = SCATTER_FIXABLE;
				c->order = spans[i].order;
			}
		}
	}
}

int layout_find_fixable(struct collector *gc, struct candidate *segments, size_t count)
{
	bool more = false;
	int r = 0;

	for (size_t i = 0; i < count; i++) {
		const struct candidate *c = &segments[i];
		c->segment->victim = c->scatter == SCATTER_SEEN && c->remote == 0 &&
				     c->damage != DAMAGE_LIVE;
		more |= c->segment->victim;
	}
	for (uint64_t begin = 0; r == 0 && more; more = begin != 0) {
		struct span_set set = {.count_max = SPANS_MAX, .begin = begin};
		r = layout_spans(gc, &set);
		if (r == 0)
			mark_scattered(&set, segments, count);
		begin = set.end;
		span_set_done(&set);
	}
	for (size_t i = 0; i < count; i++)
		segments[i].segment->victim = false;
	return r;
}
