/* See engine/read_ahead.h. */
#include "engine/read_ahead.h"

#include "engine/core.h"
#include "engine/locate.h"
#include "engine/part/frame.h"

constexpr int NEAR_MAX = READ_AHEAD_SIZE / 8;

void read_ahead_note(struct read_ahead *ahead, struct engine *e, struct engine_segment *segment,
		     const struct engine_frame *frame)
{
	const bool follows = ahead->segment == segment && frame->offset >= ahead->offset &&
			     frame->offset - ahead->offset + frame->size < NEAR_MAX;
	size_t size = 0;

	ahead->segment = segment;
	ahead->offset = frame->offset + ENGINE_FRAME_HEADER_SIZE + frame->size;
	ahead->rest = (struct slice){ahead->bytes, 0};
	/* After an error, the caller meets it at the atom that it concerns. */
	if (follows && !compacted_of(segment) && engine_is_local(segment) &&
	    !damage_find(segment, ENGINE_DAMAGE_LOST, 0, UINT64_MAX, nullptr) &&
	    engine_read(e, segment, ahead->bytes, sizeof(ahead->bytes), ahead->offset, 0, &size,
			nullptr) == 0)
		ahead->rest.size = size;
}

bool read_ahead_take(struct read_ahead *ahead, const struct engine_segment *segment,
		     uint64_t offset, struct engine_frame *ret, struct slice *ret_payload)
{
	while (ahead->segment == segment && ahead->offset <= offset) {
		struct engine_frame frame = {.offset = ahead->offset};
		struct slice rest = ahead->rest, payload;

		if (frame_header_take(&rest, &frame.size, &frame.format) < 0 ||
		    slice_take(&rest, frame.size, &payload) < 0)
			break;
		ahead->rest = rest;
		ahead->offset += ENGINE_FRAME_HEADER_SIZE + frame.size;
		if (frame.offset == offset) {
			*ret = frame;
			*ret_payload = payload;
			return true;
		}
	}
	return false;
}
