/* A member's store as its cluster sees it: the segments, and what its cloud adds to them. */
#ifndef PROTOFS_STORE_REMOTE_TIER_H
#define PROTOFS_STORE_REMOTE_TIER_H

#include "base/buf.h"
#include "store/adapters/segments.h"

struct store_cloud;

struct store_tier {
	struct store_segments segments;
	struct segment_source_ops source_ops;
	struct segment_sink_ops sink_ops;
	struct store_cloud *cloud;
	struct buf summary; /* the pieces that have arrived of one; only the sink's caller uses it */
};

/* ENGINE and CLOUD (may be nullptr) are borrowed. RET must not move. */
void store_tier_init(struct store_tier *ret, struct engine *engine, struct store_cloud *cloud);
void store_tier_done(struct store_tier *tier);

#endif
