#include "base/segment_ranges.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/le.h"

void segment_ranges_done(struct segment_ranges *set)
{
	free(set->items);
	*set = (struct segment_ranges){};
}

/* The index of the first range that ends after OFFSET of SEGMENT, or is of a later segment. */
static size_t first_after(const struct segment_ranges *set, const struct uuid *segment,
			  uint64_t offset)
{
	size_t low = 0, high = set->count;

	while (low < high) {
		const size_t middle = low + (high - low) / 2;
		const struct segment_range *item = &set->items[middle];
		const int order = memcmp(&item->segment, segment, sizeof(*segment));

		if (order < 0 || (order == 0 && item->to <= offset))
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

/* Whether the range at INDEX is of SEGMENT, and starts at or before LAST. */
static bool starts_by(const struct segment_ranges *set, size_t index, const struct uuid *segment,
		      uint64_t last)
{
	return index < set->count && uuid_equal(&set->items[index].segment, segment) &&
	       set->items[index].from <= last;
}

/* Replaces the items [FIRST, END) by COUNT others. */
static int replace(struct segment_ranges *set, size_t first, size_t end,
		   const struct segment_range *items, size_t count)
{
	const size_t total = set->count - (end - first) + count;

	if (total > SEGMENT_RANGES_MAX)
		return -E2BIG;
	int r = array_reserve(&set->items, &set->capacity, total, sizeof(*items));
	if (r < 0)
		return r;
	memmove(set->items + first + count, set->items + end, (set->count - end) * sizeof(*items));
	memcpy(set->items + first, items, count * sizeof(*items));
	set->count = total;
	return 0;
}

int segment_ranges_add(struct segment_ranges *set, const struct segment_range *range)
{
	struct segment_range merged = *range;

	if (range->from >= range->to)
		return 0;
	const size_t first = first_after(set, &range->segment, range->from ? range->from - 1 : 0);
	size_t end = first;
	for (; starts_by(set, end, &range->segment, range->to); end++) {
		if (set->items[end].from < merged.from)
			merged.from = set->items[end].from;
		if (set->items[end].to > merged.to)
			merged.to = set->items[end].to;
	}
	return replace(set, first, end, &merged, 1);
}

int segment_ranges_remove(struct segment_ranges *set, const struct segment_range *range)
{
	const struct uuid segment = range->segment;
	struct segment_range kept[2] = {};
	size_t count = 0;

	if (range->from >= range->to)
		return 0;
	const size_t first = first_after(set, &segment, range->from);
	size_t end = first;
	while (starts_by(set, end, &segment, range->to - 1))
		end++;
	if (end == first)
		return 0;
	if (set->items[first].from < range->from)
		kept[count++] =
			(struct segment_range){segment, set->items[first].from, range->from};
	if (set->items[end - 1].to > range->to)
		kept[count++] = (struct segment_range){segment, range->to, set->items[end - 1].to};
	return replace(set, first, end, kept, count);
}

int segment_ranges_add_all(struct segment_ranges *set, const struct segment_ranges *other)
{
	int r = 0;

	for (size_t i = 0; i < other->count && r == 0; i++)
		r = segment_ranges_add(set, &other->items[i]);
	return r;
}

int segment_ranges_remove_all(struct segment_ranges *set, const struct segment_ranges *other)
{
	int r = 0;

	for (size_t i = 0; i < other->count && r == 0; i++)
		r = segment_ranges_remove(set, &other->items[i]);
	return r;
}

bool segment_ranges_find(const struct segment_ranges *set, const struct segment_range *range,
			 struct segment_range *ret)
{
	const size_t index = first_after(set, &range->segment, range->from);

	if (range->from >= range->to || !starts_by(set, index, &range->segment, range->to - 1))
		return false;
	const struct segment_range *item = &set->items[index];
	if (ret)
		*ret = (struct segment_range){
			.segment = item->segment,
			.from = item->from > range->from ? item->from : range->from,
			.to = item->to < range->to ? item->to : range->to,
		};
	return true;
}

bool segment_ranges_cover(const struct segment_ranges *set, const struct segment_range *range)
{
	struct segment_range overlap;

	return range->from >= range->to || (segment_ranges_find(set, range, &overlap) &&
					    overlap.from == range->from && overlap.to == range->to);
}

uint64_t segment_ranges_bytes(const struct segment_ranges *set)
{
	uint64_t bytes = 0;

	for (size_t i = 0; i < set->count; i++)
		bytes += set->items[i].to - set->items[i].from;
	return bytes;
}

void segment_ranges_zero(const struct segment_ranges *set, const struct segment_range *range,
			 void *data)
{
	struct segment_range rest = *range, overlap;

	for (; segment_ranges_find(set, &rest, &overlap); rest.from = overlap.to)
		memset((uint8_t *)data + (overlap.from - range->from), 0,
		       (size_t)(overlap.to - overlap.from));
}

int segment_ranges_encode(const struct segment_ranges *set, struct buf *ret)
{
	uint8_t bytes[SEGMENT_RANGE_ENCODED_SIZE];

	store_le32(bytes, (uint32_t)set->count);
	int r = buf_append(ret, bytes, sizeof(uint32_t));
	for (size_t i = 0; i < set->count && r == 0; i++) {
		memcpy(bytes, &set->items[i].segment, sizeof(struct uuid));
		store_le64(bytes + 16, set->items[i].from);
		store_le64(bytes + 24, set->items[i].to);
		r = buf_append(ret, bytes, sizeof(bytes));
	}
	return r;
}

int segment_ranges_decode(struct slice *in, struct segment_ranges *set)
{
	struct slice field;

	if (slice_take(in, sizeof(uint32_t), &field) < 0)
		return -EBADMSG;
	for (uint32_t left = load_le32(field.data); left > 0; left--) {
		if (slice_take(in, SEGMENT_RANGE_ENCODED_SIZE, &field) < 0)
			return -EBADMSG;
		struct segment_range range = {.from = load_le64(field.data + 16),
					      .to = load_le64(field.data + 24)};
		memcpy(&range.segment, field.data, sizeof(range.segment));
		int r = range.from < range.to ? segment_ranges_add(set, &range) : -EBADMSG;
		if (r < 0)
			return r;
	}
	return 0;
}
