/*
 * The bytes of a remnant: a table, the live frames of its origin, and the same table again. The table
 * is a frame of format 0x8c:
 *
 *    0  9     frame header
 *    9  16    UUID of the origin
 *   25  u64   length of the origin
 *   33  u64   length of the remnant
 *   41        for each run of live frames: u40 offset in the origin, u40 offset in the remnant.
 *             A last entry has the length of the origin, and the offset of the second table
 *   ..  u64   size of this frame, by which a reader finds the second table
 *
 * A reader searches the table in place, through a cache of fixed size. It takes a block from the
 * second table if the first is damaged there.
 */
#ifndef PROTOFS_ENGINE_COMPACT_REMNANT_H
#define PROTOFS_ENGINE_COMPACT_REMNANT_H

#include "base/lock.h"
#include "engine/compact.h"

constexpr int REMNANT_FORMAT = 0x8c;
constexpr int REMNANT_HEAD_SIZE = 41;
constexpr int REMNANT_OFFSET_SIZE = 5;
constexpr int REMNANT_ENTRY_SIZE = 2 * REMNANT_OFFSET_SIZE;
constexpr int REMNANT_TAIL_SIZE = 8;

static inline uint64_t remnant_table_size(uint64_t runs)
{
	return REMNANT_HEAD_SIZE + (runs + 1) * REMNANT_ENTRY_SIZE + REMNANT_TAIL_SIZE;
}

/* ---- holder.c ---- */

struct remnant_cache {
	struct mutex lock;
	struct table_block *blocks; /* direct-mapped; nullptr until the first use */
};

void remnant_cache_init(struct remnant_cache *cache);
void remnant_cache_done(struct remnant_cache *cache);

struct holder {
	struct engine_segment *segment;
	struct uuid origin;
	uint64_t length;        /* of the origin */
	uint64_t stored_length; /* of a complete remnant */
	uint64_t runs;          /* 0: it is the original */
};

/* The bytes [FROM, TO) of the origin. They lie at STORED in the holder, or are a gap. */
struct holder_run {
	uint64_t from, to, stored;
	bool is_gap;
};

[[nodiscard]] int holder_open(struct engine_segment *segment, struct holder *ret,
			      struct reterr *err);
/* The run or gap with the byte OFFSET. The last gap has no end. */
[[nodiscard]] int holder_seek(const struct holder *holder, uint64_t offset, struct holder_run *ret,
			      struct reterr *err);

/* ---- compacted.c: the functions of engine.h, for a compacted segment ---- */

/* The compacted segment that serves the reads of SEGMENT, or nullptr. Lock-free. */
struct engine_segment *compacted_of(const struct engine_segment *segment);
void compacted_info(struct engine_segment *segment, struct engine_segment_info *ret);
[[nodiscard]] int compacted_read(struct engine_segment *segment, void *data, size_t size,
				 uint64_t offset, unsigned flags, size_t *ret, struct reterr *err);
typedef int frame_find_fn(struct engine *e, struct engine_segment *segment, uint64_t offset,
			  struct engine_frame *ret);
[[nodiscard]] int compacted_frame_at(struct engine_segment *segment, frame_find_fn *find,
				     uint64_t offset, struct engine_frame *ret);
[[nodiscard]] int compacted_frames(struct engine_segment *segment, uint64_t from,
				   struct engine_frame *frames, size_t count, size_t *ret);
/* The size of the gap (ENGINE_READ_GAPS) that begins with HEADER, or 0. */
uint64_t compacted_gap_size(const uint8_t header[static ENGINE_FRAME_HEADER_SIZE]);

/* ---- garbage.c ---- */

void garbage_load(struct engine *e);

#endif
