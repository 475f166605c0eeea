/*
 * Reads small atoms that follow each other. engine_frame_at() searches an index to prove that a frame begins at
 * an offset. After one such search, the chain of headers proves that for the next atoms, from a single read.
 */
#ifndef PROTOFS_ENGINE_READ_AHEAD_H
#define PROTOFS_ENGINE_READ_AHEAD_H

#include "base/slice.h"
#include "engine/engine.h"

constexpr int READ_AHEAD_SIZE = 16 << 10;

/* Empty if SEGMENT is nullptr. It does not notice a collection, so keep it only for one request. */
struct read_ahead {
	struct engine_segment *segment;
	uint64_t offset;   /* of a frame */
	struct slice rest; /* of BYTES, from OFFSET on */
	uint8_t bytes[READ_AHEAD_SIZE];
};

/* Call when engine_frame_at() has found FRAME. Reads on if it closely follows the last one, and is local and intact. */
void read_ahead_note(struct read_ahead *ahead, struct engine *e, struct engine_segment *segment,
		     const struct engine_frame *frame);
/* Returns whether AHEAD has the whole atom at OFFSET. RET_PAYLOAD lasts until read_ahead_note(). */
[[nodiscard]] bool read_ahead_take(struct read_ahead *ahead, const struct engine_segment *segment,
				   uint64_t offset, struct engine_frame *ret,
				   struct slice *ret_payload);

#endif
