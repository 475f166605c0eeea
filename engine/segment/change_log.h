/*
 * The recent changes of segments, and totals over all of them. Appends and commits record nothing:
 * they change only segments in the open list, which readers of the log visit too.
 */
#ifndef PROTOFS_ENGINE_SEGMENT_CHANGE_LOG_H
#define PROTOFS_ENGINE_SEGMENT_CHANGE_LOG_H

#include <stdatomic.h>

#include "base/lock.h"
#include "engine/engine.h"

constexpr int CHANGE_LOG_SIZE = 4096;

struct segment_change {
	uint32_t number;
	struct uuid uuid;
};

/* Of one segment, or of all. Removed ones count for nothing. */
struct segment_totals {
	uint32_t segments, segments_remote;
	uint32_t other_segments; /* this and FILE_BYTES: see struct engine_shares */
	uint64_t bytes, bytes_remote, file_bytes;
	uint64_t batch_bytes; /* in root batches */
	uint64_t backlog;     /* see engine_download_backlog() */
};

struct change_log {
	atomic_uint_least64_t batch_oldest;  /* first root of any batch since the open; 0: none */
	atomic_uint_least64_t batch_changes; /* counts changes of the batches' segments */

	struct mutex lock; /* of all below */
	uint64_t next;     /* the position of the next change, from 1 */
	struct segment_change ring[CHANGE_LOG_SIZE];
	struct segment_totals totals;
};

void change_log_init(struct change_log *log);
void change_log_done(struct change_log *log);

/* Segment locked: records any change of its state or length, other than an append or a commit. */
void change_log_note(struct engine_segment *segment);
/* Segment locked: only updates the totals. */
void change_log_count(struct engine_segment *segment);
/* Fills the fields of STATS that are sums over segments. No lock held. */
void change_log_stats(struct engine *e, struct engine_stats *stats);

#endif
