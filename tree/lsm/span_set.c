/* A span set is an array, which is sorted and merged whenever it is full. */
#include "tree/lsm/span_set.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/compare.h"

void span_set_done(struct span_set *set)
{
	free(set->spans);
}

uint64_t span_set_merge(struct span_set *set)
{
	if (set->count == 0)
		return 0;
	SORT(set->spans, set->count, compare_u64);
	struct span *last = set->spans;
	uint64_t bytes = 0;
	for (size_t i = 1; i < set->count; i++) {
		const struct span next = set->spans[i];
		if (next.pointer >= last->pointer + last->size) {
			bytes += last->size;
			*++last = next;
			continue;
		}
		if (next.pointer + next.size > last->pointer + last->size)
			last->size = (uint32_t)(next.pointer + next.size - last->pointer);
		if (next.order < last->order)
			last->order = next.order;
	}
	set->count = (size_t)(last - set->spans) + 1;
	return bytes + last->size;
}

/* Leaves the array at most half full, so that merges take amortized logarithmic time. */
[[nodiscard]] static int make_space(struct span_set *set)
{
	(void)span_set_merge(set);
	if (set->count_max && set->count > set->count_max / 2) {
		set->count = set->count_max / 2;
		set->end = set->spans[set->count].pointer;
	}
	return array_reserve(&set->spans, &set->capacity, set->count ? 2 * set->count : 1,
			     sizeof(*set->spans));
}

int span_set_add(struct span_set *set, uint64_t pointer, uint64_t size, uint32_t order)
{
	int r = set->count == set->capacity ? make_space(set) : 0;
	const uint64_t from = pointer > set->begin ? pointer : set->begin;
	const uint64_t to = set->end && set->end < pointer + size ? set->end : pointer + size;

	if (r == 0 && from < to)
		set->spans[set->count++] = (struct span){
			.pointer = from, .size = (uint32_t)(to - from), .order = order};
	return r;
}

static int locate(const void *key, const void *member)
{
	const uint64_t *pointer = key;
	const struct span *span = member;
	return *pointer < span->pointer ? -1 : *pointer >= span->pointer + span->size;
}

const struct span *span_set_find(const struct span_set *set, uint64_t pointer)
{
	return SEARCH(&pointer, set->spans, set->count, locate);
}
