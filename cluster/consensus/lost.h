/* Keeps a peer from taking the filler of a lost range for data. */
#ifndef PROTOFS_CLUSTER_CONSENSUS_LOST_H
#define PROTOFS_CLUSTER_CONSENSUS_LOST_H

#include "cluster/consensus/handlers.h"

/*
 * Sends LOST if it must precede the bytes, or the summary, from SEGMENT->length to END. Call it before
 * reading bytes, since a removal ends the ranges. -EPROTO the peer does not know lost ranges.
 */
[[nodiscard]] int lost_announce(struct handler *handler, struct segment_source *source,
				const struct source_segment *segment, uint64_t end,
				struct reterr *err);

/* How many of the SIZE bytes at SEGMENT->length precede a lost range; 0 if that is unknown. */
size_t lost_clip(struct segment_source *source, const struct source_segment *segment, size_t size);

#endif
