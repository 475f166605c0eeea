/* The parts of a segment in memory. */
#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "engine/core.h"
#include "engine/part/list.h"

int part_new(uint64_t start, uint64_t end, struct open_part *open_part, struct part **ret)
{
	struct part *part = calloc(1, sizeof(*part));
	if (!part)
		return -ENOMEM;
	atomic_store(&part->refs, 1);
	part->start = start;
	part->end = end;
	part->open_part = open_part;
	*ret = part;
	return 0;
}

int part_new_absent(uint64_t length, struct part **ret)
{
	int r = part_new(0, length, nullptr, ret);
	if (r < 0)
		return r;
	(*ret)->location = ENGINE_ABSENT;
	return 0;
}

void part_ref(struct part *part)
{
	(void)atomic_fetch_add(&part->refs, 1);
}

void part_unref(struct part *part)
{
	if (!part || atomic_fetch_sub(&part->refs, 1) != 1)
		return;
	open_part_free(part->open_part);
	invariant(!part->sealed);
	if (part->on_close)
		part->on_close(part->awaited_by);
	part_unref(part->successor);
	free(part->verified);
	free(part);
}

int segment_push_part(struct engine_segment *segment, struct part *part)
{
	int r = array_reserve(&segment->parts, &segment->part_capacity, segment->part_count + 1,
			      sizeof(*segment->parts));
	if (r < 0)
		return r;
	segment->parts[segment->part_count++] = part;
	if (part->location != ENGINE_ABSENT)
		disk_usage_touch(segment);
	return 0;
}

/* ---- The list of a segment that was clean at start ------------------------------------------ */

/* The next sealed part in LIST from AT on, below END; LIST->count if there is none. */
static size_t next_sealed(const struct part_list *list, size_t at, uint64_t end)
{
	while (at < list->count && !list->items[at].table)
		at++; /* a part that never held a byte */
	return at < list->count && list->items[at].start < end ? at : list->count;
}

/*
 * Counts a part below END that has lost its table as sealed, unless it lies within the part before.
 * Otherwise that part would seem to hold its bytes.
 */
static void include_untabled(struct engine_segment *segment, struct part_list *list, uint64_t end)
{
	for (size_t i = 0; i < list->count && list->items[i].start < end; i++) {
		struct part_found *found = &list->items[i];
		uint64_t length = 0;

		if (found->table || !(found->data || found->has_marker))
			continue;
		found->table = i == 0 ||
			       sealed_peek_length(segment_engine(segment)->disk, &segment->uuid,
						  found[-1].start, &length) < 0 ||
			       length <= found->start - found[-1].start;
	}
}

/* Segment locked: all or none. */
static int push_listed(struct engine_segment *segment, const struct part_list *list)
{
	uint64_t remote = 0;
	int r = 0;

	segment_assert_locked(segment);
	for (size_t i = next_sealed(list, 0, segment->sealed); i < list->count && r == 0;) {
		const struct part_found *found = &list->items[i];
		struct part *part = nullptr;
		i = next_sealed(list, i + 1, segment->sealed);
		uint64_t end = i < list->count ? list->items[i].start : segment->sealed;
		r = part_new(found->start, end, nullptr, &part);
		if (r == 0) {
			part->location = part_is_remote(found) ? ENGINE_EVICTED : ENGINE_LOCAL;
			atomic_store(&part->used_ns, segment->modified_ns);
			remote += part_is_remote(found) ? end - found->start : 0;
			r = segment_push_part(segment, part);
		}
		if (r < 0)
			part_unref(part);
	}
	while (r < 0 && segment->part_count)
		part_unref(segment->parts[--segment->part_count]);
	if (r == 0)
		segment->remote = remote;
	change_log_count(segment);
	return r;
}

int segment_load_parts(struct engine_segment *segment, struct reterr *err)
{
	char path[DISK_PATH_MAX];
	struct part_list list = {};

	segment_lock(segment);
	bool loaded = segment->loaded != LOADED_NOTHING;
	uint64_t below = segment->sealed;
	segment_unlock(segment);
	if (loaded)
		return 0;

	int r = part_list_load(segment_engine(segment)->disk, &segment->uuid, &list);
	if (r == 0)
		include_untabled(segment, &list, below);
	/*
	 * A crash before the first commit leaves a segment without bytes, hence without tables.
	 */
	if (r == 0 && below > 0 && next_sealed(&list, 0, below) == list.count)
		r = -EBADMSG;
	if (r < 0) {
		part_list_done(&list);
		part_dir(PART_TABLE, &segment->uuid, path);
		return reterr_set(err, r,
				  r == -EBADMSG
					  ? "%s: the tables of the segment's sealed parts are "
					    "missing"
					  : "%s: the segment's parts cannot be listed",
				  path);
	}
	segment_lock(segment);
	if (segment->loaded == LOADED_NOTHING) {
		r = push_listed(segment, &list);
		segment->loaded = r == 0 ? LOADED_PARTS : LOADED_NOTHING;
	}
	segment_unlock(segment);
	part_list_done(&list);
	return r;
}

struct part *segment_part_at(struct engine_segment *segment, uint64_t offset)
{
	size_t low = 0, high = segment->part_count;

	segment_assert_locked(segment);
	while (low < high) {
		size_t middle = low + (high - low) / 2;
		if (segment->parts[middle]->start <= offset)
			low = middle + 1;
		else
			high = middle;
	}
	if (low == 0)
		return nullptr;
	struct part *part = segment->parts[low - 1];
	if (part->open_part != segment->open_part || !part->open_part) {
		if (offset >= part->end)
			return nullptr;
	}
	part_ref(part);
	return part;
}

uint64_t segment_absent_bytes(const struct engine_segment *segment)
{
	uint64_t absent = 0;

	for (size_t i = 0; segment->remote > 0 && i < segment->part_count; i++)
		if (segment->parts[i]->location == ENGINE_ABSENT)
			absent += segment->parts[i]->end - segment->parts[i]->start;
	return absent;
}
