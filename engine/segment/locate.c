/* Reports the locations of a segment's parts. */
#include "engine/locate.h"

#include <errno.h>

#include "engine/core.h"

int engine_locate(struct engine_segment *segment, uint64_t offset, struct engine_range *ret)
{
	int r = segment_load_parts(segment, nullptr);
	if (r < 0)
		return r;
	segment_lock(segment);
	const bool exists = offset < segment->length && segment->state != SEGMENT_REMOVED;
	struct part *part = exists ? segment_part_at(segment, offset) : nullptr;
	if (part)
		*ret = (struct engine_range){
			.start = part->start,
			.end = part->open_part && part->open_part == segment->open_part
				       ? segment->length
				       : part->end,
			.location = part->location,
			.sealed = !part->open_part,
		};
	else
		r = exists ? -EBADMSG : -ENOENT;
	segment_unlock(segment);
	part_unref(part);
	return r;
}

uint64_t engine_bytes_in(struct engine_segment *segment, enum engine_location location)
{
	segment_lock(segment);
	const uint64_t absent = segment_absent_bytes(segment);
	const uint64_t bytes[] = {[ENGINE_LOCAL] = segment->length - segment->remote,
				  [ENGINE_EVICTED] = segment->remote - absent,
				  [ENGINE_ABSENT] = absent};
	segment_unlock(segment);
	return bytes[location];
}

bool engine_is_local(struct engine_segment *segment)
{
	segment_lock(segment);
	const bool local = segment->remote == 0;
	segment_unlock(segment);
	return local;
}

bool engine_is_here(struct engine_segment *segment, uint64_t from, uint64_t to)
{
	bool here = segment_load_parts(segment, nullptr) == 0;
	segment_lock(segment);
	for (size_t i = 0; i < segment->part_count && here; i++) {
		const struct part *part = segment->parts[i];
		bool last = i + 1 == segment->part_count;
		uint64_t end = last ? segment->length : segment->parts[i + 1]->start;
		here = part->start >= to || end <= from || part->location == ENGINE_LOCAL;
	}
	here = here && to <= segment->length;
	segment_unlock(segment);
	return here;
}
