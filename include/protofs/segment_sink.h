/*
 * The write side of a store as replication sees it: a follower applies the leader's segments and
 * roots through it. segment_source.h is the read side. The engine backs both.
 *
 * One thread calls the methods, but a second may call COMMIT concurrently, so that flushing
 * overlaps receiving. They block only on the local disk.
 *
 * Any method can return -EIO, -ENOSPC, -EROFS or -ENOMEM, with details in ERR (may be nullptr).
 */
#ifndef PROTOFS_SEGMENT_SINK_H
#define PROTOFS_SEGMENT_SINK_H

#include <protofs/segment_source.h>

constexpr int SINK_INHERIT_MAX = 64;

struct segment_sink;

struct segment_sink_ops {
	/*
	 * Appends SIZE bytes at OFFSET; they are readable at once, and durable after COMMIT. The
	 * first append creates the segment from the uuid, class, node and created_ns of SEGMENT.
	 * -ESTALE the local segment does not end at OFFSET, or is a different one with the same
	 * UUID.
	 */
	int (*append)(struct segment_sink *sink, const struct source_segment *segment,
		      const void *data, size_t size, uint64_t offset, struct reterr *err);
	/* Everything that was appended before the call is durable on return. */
	int (*commit)(struct segment_sink *sink, struct reterr *err);
	/* Removes a segment, durably. 0 also if there is none. */
	int (*remove)(struct segment_sink *sink, const struct uuid *segment, struct reterr *err);

	/*
	 * Durably appends ROOT, whose bytes are already replicated. Unless the store has no root,
	 * its seq must follow the newest (-EINVAL).
	 */
	int (*root_put)(struct segment_sink *sink, const struct source_root *root,
			struct reterr *err);
	/* Durably drops the roots above SEQ (0: all), which conflict with the leader's. */
	int (*root_cut)(struct segment_sink *sink, uint64_t seq, struct reterr *err);
	/* Durably drops the roots below KEEP_FROM, but never the newest. */
	int (*root_prune)(struct segment_sink *sink, uint64_t keep_from, struct reterr *err);

	/*
	 * nullptr without a cloud. Takes the PIECE at AT of a summary of SIZE bytes. After the last one,
	 * durably appends that part at offset SEGMENT->length, without its bytes. Fails as APPEND, or
	 * -EBADMSG.
	 */
	int (*adopt)(struct segment_sink *sink, const struct source_segment *segment,
		     const void *piece, size_t piece_size, uint64_t at, uint64_t size,
		     struct reterr *err);
	/*
	 * nullptr without a cloud. Durably adds 1 to SINK_INHERIT_MAX SEGMENTS, whose bytes only the cloud
	 * has. -ESTALE one of them has bytes here.
	 */
	int (*inherit)(struct segment_sink *sink, const struct source_segment *segments,
		       size_t count, struct reterr *err);

	/* Durably records RANGES as lost, before APPEND or ADOPT brings what stands in for them. */
	int (*lose)(struct segment_sink *sink, const struct segment_ranges *ranges,
		    struct reterr *err);

	/* Optional, for any thread. How much more the disk can take now; UINT64_MAX if that is unknown. */
	uint64_t (*room)(struct segment_sink *sink);
};

/* Implementations put this first in their own struct. */
struct segment_sink {
	const struct segment_sink_ops *ops;
};

#endif
