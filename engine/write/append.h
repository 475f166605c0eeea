/* The write path. */
#ifndef PROTOFS_ENGINE_WRITE_APPEND_H
#define PROTOFS_ENGINE_WRITE_APPEND_H

#include <stdatomic.h>

#include "base/lock.h"
#include "engine/engine.h"

constexpr int OWN_CLASSES = 2;

/* The segments that engine_append() writes to. */
struct current_segments {
	struct mutex lock; /* serializes rollovers; readers do not take it */
	_Atomic(struct engine_segment *) by_class[OWN_CLASSES];
};

void current_segments_init(struct current_segments *current);
void current_segments_done(struct current_segments *current);

/* Owns APPENDING, no lock held: sets the times and the epoch for the record of the next part. */
[[nodiscard]] int segment_prepare_part(struct engine_segment *segment, struct reterr *err);
/* Segment locked: commits and ends the open part, and queues it for the sealer. Drops the lock. */
[[nodiscard]] int segment_end_part(struct engine_segment *segment, struct reterr *err);

/*
 * Appends to a segment of any class, for engine_import and copies. At most APPEND_PIECE_MAX bytes. -ENOENT it
 * was removed.
 */
[[nodiscard]] int segment_append_owned(struct engine_segment *segment, const void *data,
				       size_t size);

#endif
