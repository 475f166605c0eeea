/* See payload.h. */
#include "fs/update/payload.h"

#include <errno.h>
#include <string.h>

#include "codec/text.h"
#include "engine/compact.h"

constexpr int CHUNK_SIZE = 16 << 10;

int payload_open(struct engine *engine, const struct engine_pointer *atom, struct payload *ret)
{
	struct engine_segment *segment = engine_segment_find_atoms(engine, &atom->segment);
	struct engine_frame frame = {};

	const int r = segment ? engine_frame_at(engine, segment, atom->offset, &frame) : -ENOENT;
	*ret = (struct payload){.engine = engine,
				.segment = segment,
				.offset = atom->offset + ENGINE_FRAME_HEADER_SIZE,
				.size = frame.size,
				.format = frame.format};
	return r;
}

int payload_read(void *arg, void *data, size_t size, uint64_t offset)
{
	struct payload *payload = arg;
	size_t count = 0;

	int r = engine_read(payload->engine, payload->segment, data, size, payload->offset + offset,
			    0, &count, &payload->err);
	if (r == 0 && count < size)
		r = -EIO;
	return r < 0 && payload->err.code != r ? reterr_set(&payload->err, r, "%s", strerror(-r))
					       : r;
}

bool payload_equals(struct engine *engine, const struct engine_pointer *atom,
		    const struct content *content)
{
	uint8_t old[CHUNK_SIZE], new[CHUNK_SIZE];
	struct payload payload;

	if (payload_open(engine, atom, &payload) < 0 || payload.size != content->size ||
	    (content->format != ENGINE_FORMAT_RAW && content->format != payload.format))
		return false;
	for (uint64_t at = 0; at < payload.size; at += CHUNK_SIZE) {
		const size_t size = payload.size - at < CHUNK_SIZE ? (size_t)(payload.size - at)
								   : CHUNK_SIZE;
		if (payload_read(&payload, old, size, at) < 0 ||
		    content->read(content->arg, new, size, at) < 0 || memcmp(old, new, size) != 0)
			return false;
	}
	return true;
}

int payload_report_lost(const struct engine_pointer *atom, struct reterr *err)
{
	char text[TEXT_POINTER_LENGTH];

	return reterr_set(err, -EIO,
			  ".protofs/atoms/by-name: the atom %s of a record is missing or corrupt",
			  text_pointer(atom, text));
}
