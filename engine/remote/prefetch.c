/* Passes announced reads on to the remote reader, as far as their bytes are not local. */
#include "engine/prefetch.h"

#include "engine/core.h"
#include "engine/locate.h"

void engine_prefetch(struct engine_segment *segment, uint64_t from, uint64_t to, unsigned flags)
{
	struct remote_reader *reader = segment_engine(segment)->options.reader;
	struct engine_range part, next;

	if (!reader || !reader->ops->optional.prefetch)
		return;
	for (; from < to && engine_locate(segment, from, &part) == 0; from = part.end) {
		if (part.location == ENGINE_LOCAL)
			continue;
		const bool goes_on = engine_locate(segment, part.end, &next) == 0 &&
				     next.location != ENGINE_LOCAL;
		/* A read takes whole pages. */
		const uint64_t end =
			to - 1 - (to - 1 - part.start) % PART_PAGE_SIZE + PART_PAGE_SIZE;
		const struct remote_extent extent = {
			.segment = segment->uuid,
			.from = from - (from - part.start) % PART_PAGE_SIZE,
			.to = end < part.end ? end : part.end,
			.neighbours_end = goes_on ? next.end : part.end,
			.flags = flags,
		};
		reader->ops->optional.prefetch(reader, &extent);
	}
}

struct remote_window engine_prefetch_window(struct engine *e, uint64_t served, unsigned streams)
{
	struct remote_reader *reader = e->options.reader;

	if (!reader || !reader->ops->optional.prefetch)
		return (struct remote_window){};
	return reader->ops->optional.window(reader, served, streams);
}
