/* Changes an inherited segment's list of parts. */
#include "engine/remote/inherited_parts.h"

#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "engine/part/inherited_list.h"

static int new_part(const struct engine_segment *segment, enum engine_location location,
		    uint64_t start, uint64_t end, struct part **ret)
{
	const int r = part_new(start, end, nullptr, ret);
	if (r < 0)
		return r;
	(*ret)->location = location;
	atomic_store(&(*ret)->used_ns, segment->modified_ns);
	return 0;
}

static void recount(struct engine_segment *segment)
{
	segment_assert_locked(segment);
	segment->remote = 0;
	for (size_t i = 0; i < segment->part_count; i++) {
		const struct part *part = segment->parts[i];
		if (part->location != ENGINE_LOCAL)
			segment->remote += part->end - part->start;
		if (part->location != ENGINE_ABSENT)
			segment->has_parts = true;
	}
	change_log_count(segment);
	disk_usage_touch(segment);
}

/* PART_COUNT if PART is not in the list. */
static size_t index_of(const struct engine_segment *segment, const struct part *part)
{
	size_t at = 0;

	segment_assert_locked(segment);
	while (at < segment->part_count && segment->parts[at] != part)
		at++;
	return at;
}

static int push_range(void *arg, enum engine_location location, uint64_t start, uint64_t end)
{
	struct engine_segment *segment = arg;
	struct part *part = nullptr;

	int r = new_part(segment, location, start, end, &part);
	if (r == 0)
		r = segment_push_part(segment, part);
	if (r < 0)
		part_unref(part);
	return r;
}

static void report_bad_part(struct engine_segment *segment, const struct reterr *why)
{
	struct reterr event;

	(void)reterr_set(&event, -EBADMSG,
			 "%s. The part is read from the bucket again. Check the disk", why->text);
	engine_report(segment_engine(segment), &event);
}

int inherited_parts_load(struct engine_segment *segment)
{
	struct reterr damage = {};

	invariant(segment->part_count == 1);
	part_unref(segment->parts[--segment->part_count]);
	const int r = inherited_list_walk(segment_engine(segment)->disk, &segment->uuid,
					  segment->length, push_range, segment, &damage);
	if (damage.code)
		report_bad_part(segment, &damage);
	segment_lock(segment);
	recount(segment);
	segment_unlock(segment);
	return r;
}

int inherited_parts_add(struct engine_segment *segment, struct part *absent, uint64_t end)
{
	struct part *local = nullptr, *rest = nullptr;

	segment_lock(segment);
	const size_t at = index_of(segment, absent);
	invariant(at < segment->part_count);
	int r = array_reserve(&segment->parts, &segment->part_capacity, segment->part_count + 1,
			      sizeof(*segment->parts));
	if (r == 0)
		r = new_part(segment, ENGINE_LOCAL, absent->start, end, &local);
	if (r == 0 && end < absent->end)
		r = new_part(segment, ENGINE_ABSENT, end, absent->end, &rest);
	if (rest) {
		for (size_t i = segment->part_count++; i > at + 1; i--)
			segment->parts[i] = segment->parts[i - 1];
		segment->parts[at + 1] = rest;
	}
	if (r == 0) {
		segment->parts[at] = local;
		recount(segment);
	}
	segment_unlock(segment);
	part_unref(r == 0 ? absent : local);
	return r;
}

int inherited_parts_extend(struct engine_segment *segment)
{
	int r = 0;

	segment_lock(segment);
	if (segment->parts[segment->part_count - 1]->location != ENGINE_ABSENT)
		r = push_range(segment, ENGINE_ABSENT, segment->length, segment->length);
	segment_unlock(segment);
	return r;
}

int inherited_parts_bypass(struct engine_segment *segment, struct part **part,
			   const struct reterr *why)
{
	struct part *bad = *part, *absent = nullptr;

	segment_lock(segment);
	const int r = new_part(segment, ENGINE_ABSENT, bad->start, bad->end, &absent);
	const size_t at = index_of(segment, bad);
	const bool replaced = r == 0 && at < segment->part_count &&
			      !segment_latched(segment, SEGMENT_SEALING);
	if (replaced) {
		part_ref(absent);
		segment->parts[at] = absent;
		recount(segment);
	}
	segment_unlock(segment);
	if (r < 0)
		return r;
	if (replaced) {
		part_files_removed(segment_engine(segment), bad);
		part_unref(bad);
		report_bad_part(segment, why);
	}
	part_unref(bad);
	*part = absent;
	return 0;
}

int inherited_parts_drop(struct engine_segment *segment)
{
	struct engine *e = segment_engine(segment);
	struct part **list = (struct part **)calloc(1, sizeof(*list));

	int r = list ? segment_remove_dir(segment, PART_TABLE) : -ENOMEM;
	if (r == 0)
		r = segment_remove_dir(segment, PART_DATA);
	if (r == 0)
		r = part_new_absent(segment->length, &list[0]);
	if (r < 0) {
		free((void *)list);
		return r;
	}
	segment_lock(segment);
	struct part **old = segment->parts;
	const size_t count = segment->part_count;
	segment->parts = list;
	segment->part_count = segment->part_capacity = 1;
	recount(segment);
	segment->has_parts = false;
	segment_unlock(segment);

	page_cache_drop(e->cache, engine_segment_number(segment));
	for (size_t i = 0; i < count; i++) {
		part_files_removed(e, old[i]);
		part_unref(old[i]);
	}
	free((void *)old);
	return 0;
}
