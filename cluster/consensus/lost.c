/*
 * A segment's ranges precede its first bytes, and again all bytes that overlap one of them. So the
 * sender keeps no state, and the receiver writes only what is new to it.
 */
#include "cluster/consensus/lost.h"

#include <errno.h>
#include <inttypes.h>

constexpr int TAIL_SIZE_MAX = 4 + SEGMENT_RANGES_MAX * SEGMENT_RANGE_ENCODED_SIZE;
static_assert((size_t)TAIL_SIZE_MAX <= (size_t)CORE_CHUNK_MAX, "all ranges fit into one message");

/* The lost ranges from SEGMENT->length on. */
static int list_ahead(struct segment_source *source, const struct source_segment *segment,
		      struct segment_ranges *ret)
{
	CLEANUP(segment_ranges_done) struct segment_ranges all = {};
	struct segment_range rest = {segment->uuid, segment->length, UINT64_MAX}, found;

	int r = source->ops->lost ? source->ops->lost(source, &all) : 0;
	for (; r == 0 && segment_ranges_find(&all, &rest, &found); rest.from = found.to)
		r = segment_ranges_add(ret, &found);
	return r;
}

int lost_announce(struct handler *handler, struct segment_source *source,
		  const struct source_segment *segment, uint64_t end, struct reterr *err)
{
	CLEANUP(segment_ranges_done) struct segment_ranges ahead = {};
	CLEANUP(buf_done) struct buf tail = {.max = TAIL_SIZE_MAX};
	const struct message message = {.type = MESSAGE_LOST, .segment = *segment};

	int r = list_ahead(source, segment, &ahead);
	if (r < 0 || ahead.count == 0 || (segment->length > 0 && ahead.items[0].from >= end))
		return r;
	r = segment_ranges_encode(&ahead, &tail);
	return r < 0 ? r : handler->send(handler->send_arg, &message, buf_slice(&tail), err);
}

size_t lost_clip(struct segment_source *source, const struct source_segment *segment, size_t size)
{
	CLEANUP(segment_ranges_done) struct segment_ranges ahead = {};

	if (list_ahead(source, segment, &ahead) < 0)
		return 0;
	const uint64_t intact = ahead.count ? ahead.items[0].from - segment->length : size;
	return intact < size ? (size_t)intact : size;
}
