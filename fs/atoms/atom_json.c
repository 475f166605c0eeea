/* Reads an atom from the engine and renders it as JSON. */
#include "fs/atoms/views.h"

#include <errno.h>
#include <inttypes.h>

#include "codec/render.h"
#include "engine/engine.h"

int atom_json(struct fs_request *request, struct engine_segment *segment,
	      const struct engine_frame *frame, struct buf *out)
{
	size_t n = 0;

	if (frame->size > RENDER_PAYLOAD_MAX)
		return reterr_set(&request->err, -EFBIG,
				  "the atom at byte %" PRIu64 " has %" PRIu64
				  " bytes; the limit for JSON is %zu",
				  frame->offset, frame->size, RENDER_PAYLOAD_MAX);
	CLEANUP(buf_done) struct buf payload = {.max = RENDER_PAYLOAD_MAX};
	int r = buf_reserve(&payload, (size_t)frame->size);
	if (r == 0)
		r = engine_read(request->engine, segment, payload.data, (size_t)frame->size,
				frame->offset + ENGINE_FRAME_HEADER_SIZE, 0, &n, &request->err);
	if (r == 0 && n < frame->size)
		r = -EIO; /* short read of a complete frame */
	if (r < 0)
		return r;

	struct reterr why = {};
	r = render_atom(frame->format, (struct slice){.data = payload.data, .size = n}, out, &why);
	if (r < 0) {
		char uuid[UUID_TEXT_LENGTH + 1];
		reterr_set(&request->err, r, "atoms/%s/%" PRIu64 " cannot be shown as JSON: %s",
			   uuid_format(engine_segment_uuid(segment), uuid), frame->offset,
			   why.text);
	}
	return r;
}
