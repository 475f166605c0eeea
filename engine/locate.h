/*
 * Where the bytes of a segment are. Each part is in one of three states:
 *
 *   state     on this disk                 verified by
 *   LOCAL     its bytes and its table      the table
 *   EVICTED   its table, perhaps a tail    the table
 *   ABSENT    nothing                      the checksums in the bucket
 *
 *              download               eviction                 shedding
 *    ABSENT  ------------>  LOCAL  ------------>  EVICTED  ------------>  ABSENT
 *            <------------         <------------
 *              bad table          download
 *
 * Corrupt and lost ranges (damage.h) are independent of these states, and so is the block cache.
 * An answer may be outdated when it is returned. Only the last call can wait for the remote.
 */
#ifndef PROTOFS_ENGINE_LOCATE_H
#define PROTOFS_ENGINE_LOCATE_H

#include "engine/engine.h"

enum engine_location { ENGINE_LOCAL, ENGINE_EVICTED, ENGINE_ABSENT };

struct engine_range {
	uint64_t start, end; /* its pages of ENGINE_PAGE_SIZE count from START */
	enum engine_location location;
	bool sealed; /* otherwise it is local, and has no table yet */
};

/*
 * Describes the part that holds OFFSET. -ENOENT the segment ends before it; -EBADMSG the part is
 * missing; or the error of listing the parts.
 */
[[nodiscard]] int engine_locate(struct engine_segment *segment, uint64_t offset,
				struct engine_range *ret);
/* How many bytes of SEGMENT are in this state. Does not read the disk. */
uint64_t engine_bytes_in(struct engine_segment *segment, enum engine_location location);
/* Whether all of them are local. */
bool engine_is_local(struct engine_segment *segment);

/*
 * Whether this store has written SEGMENT or copied it from its leader, and has kept its tables.
 * Otherwise the bucket has all of it. That says nothing about what is on this disk.
 */
bool engine_is_own(const struct engine_segment *segment);

/* Whether the remote's atom index applies to SEGMENT: it holds users' atoms, and has lost none. */
bool engine_is_indexable(struct engine_segment *segment);
/* Like engine_frame_at(), without the format. If an index has the frame, nothing is downloaded. */
[[nodiscard]] int engine_frame_size_at(struct engine *e, struct engine_segment *segment,
				       uint64_t offset, struct engine_frame *ret);

#endif
