/*
 * The order in which the collector stores data, and which segments are out of that order.
 *
 * File order is by inode and offset. Extents that overlap form one span, which stays whole and takes the
 * place of its first user, so nothing is stored twice. What only snapshots see comes last. A
 * defragmentation also cuts that out of the spans, or overwritten pages would stay inside a file.
 *
 *   span.order:   | 1 bit: only snapshots | 25 bits: the rank of the extent map | 6 bits: the page |
 */
#include <stdlib.h>

#include "base/compare.h"
#include "tree/gc/collector.h"

constexpr int RANKS = 1 << 25;

constexpr uint32_t ONLY_SNAPSHOTS = (uint32_t)RANKS * CHUNK_PAGES;

struct layout_scan {
	struct collector *gc;
	struct span_set *spans;
	struct span_set *present; /* also gets the extents of the present; may be nullptr */
	uint64_t items;
	uint32_t rank; /* of the maps that point into a victim; a wrap-around only costs order */
};

static int add_extents(void *arg, const struct item *item, bool present)
{
	struct layout_scan *scan = arg;
	struct extent_map map;
	const unsigned count = item_map(item, &map) ? map.count : 0;
	const uint32_t rank = scan->rank,
		       order = rank * CHUNK_PAGES + (present ? 0 : ONLY_SNAPSHOTS);
	int r = ++scan->items % PAUSE_ITEMS == 0 ? gc_keep_up(scan->gc) : 0;

	for (unsigned i = 0; r == 0 && i < count; i++) {
		const struct extent *extent = &map.extents[i];
		const struct tree_segment *segment =
			segment_by_number(scan->gc->index, pointer_segment(extent->pointer));
		if (!segment || !segment->victim)
			continue;
		r = span_set_add(scan->spans, extent->pointer, extent_stored(extent),
				 order + extent->first);
		if (r == 0 && present && scan->present)
			r = span_set_add(scan->present, extent->pointer, extent_stored(extent),
					 order + extent->first);
		scan->rank = (rank + 1) % RANKS;
	}
	return r;
}

/* Adds the pieces of WHOLE to OUT: the pages that PRESENT has, and those between. Advances NEXT in PRESENT. */
[[nodiscard]] static int cut_span(const struct span *whole, const struct span_set *present,
				  size_t *next, struct span_set *out)
{
	const uint64_t end = whole->pointer + whole->size;
	uint64_t at = whole->pointer;
	int r = 0;

	if (present->end && end > present->end)
		return span_set_add(out, at, whole->size, whole->order);
	for (; r == 0 && *next < present->count && present->spans[*next].pointer < end; ++*next) {
		const struct span *used = &present->spans[*next];
		const uint64_t from = max_u64(used->pointer, at);
		/* A snapshot may have the rest of a page that was truncated. */
		const uint64_t pages = (used->size + PAGE_SIZE_ - 1) / PAGE_SIZE_;
		const uint64_t to = min_u64(max_u64(used->pointer + pages * PAGE_SIZE_, from), end);
		r = span_set_add(out, at, from - at, whole->order | ONLY_SNAPSHOTS);
		if (r == 0)
			r = span_set_add(out, from, to - from, used->order);
		at = to;
	}
	return r < 0 ? r : span_set_add(out, at, end - at, whole->order | ONLY_SNAPSHOTS);
}

int layout_spans(struct collector *gc, bool cuts, struct span_set *spans)
{
	CLEANUP(span_set_done) struct span_set present = *spans;
	CLEANUP(span_set_done) struct span_set whole = *spans;
	struct layout_scan scan = {
		.gc = gc, .spans = cuts ? &whole : spans, .present = cuts ? &present : nullptr};

	int r = index_retained(gc->index, add_extents, &scan);
	if (r < 0 || !cuts)
		return r;
	(void)span_set_merge(&whole);
	(void)span_set_merge(&present);
	*spans = (struct span_set){.begin = whole.begin, .end = whole.end};
	for (size_t i = 0, next = 0; r == 0 && i < whole.count; i++)
		r = cut_span(&whole.spans[i], &present, &next, spans);
	return r;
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
		r = layout_spans(gc, true, &set);
		if (r == 0)
			mark_scattered(&set, segments, count);
		begin = set.end;
		span_set_done(&set);
	}
	for (size_t i = 0; i < count; i++)
		segments[i].segment->victim = false;
	return r;
}
