/*
 * What cluster members need of the engine to hold more than their disks do. The installed library
 * does not export it.
 *
 * The *summary* of a sealed part is all that stays on the disk when it is evicted: its table, its
 * index (part/sealed.h) and its eviction marker, if it has one. The first two take about 1/2,500 of
 * its size, plus a byte or two per atom.
 */
#ifndef PROTOFS_ENGINE_TIER_H
#define PROTOFS_ENGINE_TIER_H

#include "base/buf.h"
#include "engine/engine.h"

/* A flag of engine_read: uses no other copy, and returns -EREMOTE for evicted bytes. */
constexpr int ENGINE_READ_LOCAL = 1 << 16;

/* Fills RET with the summary of the sealed part at START. -ENOENT; -EBADMSG; -EFBIG above RET->max. */
[[nodiscard]] int engine_summarize(struct engine_segment *segment, uint64_t start, struct buf *ret,
				   struct reterr *err);

/*
 * Like engine_copy_append, but durably appends the part that SUMMARY describes, as an evicted one.
 * The caller guarantees that the remote has its other bytes. -EBADMSG SUMMARY is corrupt, or is not that
 * of a part of SEGMENT at OFFSET.
 */
[[nodiscard]] int engine_copy_part(struct engine *e, const struct engine_copied *segment,
				   struct slice summary, uint64_t offset, struct reterr *err);

/* Whether SEGMENT must stay on the local disk; see resident.h. */
bool engine_is_resident(const struct engine_segment *segment);

/*
 * Durably adds to a follower 1 to ENGINE_COPY_INHERITED_MAX segments of LENGTHS, as inherited ones.
 * The caller guarantees that the remote has them. -ESTALE one of them has bytes here.
 */
constexpr int ENGINE_COPY_INHERITED_MAX = 64;
[[nodiscard]] int engine_copy_inherited(struct engine *e, const struct engine_copied *segments,
					const uint64_t *lengths, size_t count, struct reterr *err);

/* Like engine_root_prune, on a follower. */
[[nodiscard]] int engine_copy_prune_roots(struct engine *e, uint64_t keep_from, struct reterr *err);

#endif
