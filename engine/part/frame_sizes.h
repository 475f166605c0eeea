/*
 * The sizes of the frames that were appended to an open part, from which sealing builds the atom
 * index. The list stops growing at its limit, without memory, or at a gap. It then no longer covers
 * the part, and sealing reads the frames from the disk.
 */
#ifndef PROTOFS_ENGINE_PART_FRAME_SIZES_H
#define PROTOFS_ENGINE_PART_FRAME_SIZES_H

#include "base/buf.h"
#include "engine/part/frame.h"

constexpr int FRAME_SIZES_BYTES_MAX = 4 << 20;

struct frame_sizes {
	struct buf sizes;     /* u32 each; with a MAX of 0, the list stays empty */
	uint64_t first, next; /* stream offsets of the first frame, and of the one after the last */
};

void frame_sizes_add(struct frame_sizes *list, uint64_t offset, uint64_t size);
/* Whether LIST starts at FIRST, and has every frame whose header ends at or before END. */
bool frame_sizes_cover(const struct frame_sizes *list, uint64_t first, uint64_t end);
/* Calls FOUND for those frames, which LIST must cover. Returns the offset of the next frame. */
uint64_t frame_sizes_each(const struct frame_sizes *list, uint64_t end, frame_scan_fn *found,
			  void *arg);

#endif
