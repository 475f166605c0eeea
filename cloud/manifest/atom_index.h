/*
 * The object index/<uuid>/<end>, from which a clone lists atoms without reading them. It describes
 * one *span* of a segment, from a multiple of ATOM_INDEX_SPAN up to END.
 *
 *    0  8     "PFSIDX02"
 *    8  16    UUID of the segment
 *   24  u64   its time of creation, since a UUID can be reused
 *   32  u64   start of the span
 *   40  u64   number of a confirmed manifest that lists these bytes
 *   48  u64   the session that wrote that manifest
 *   56        boundaries between frames, in LEB128: each is the distance from the one before, the
 *             first from the start of the span
 *   ..  u64   XXH3-64 of all before
 *
 * The object has every boundary from the start of the span to its last one. Only that one may lie
 * beyond the span. It is valid only on a timeline that includes the manifest: if a bucket is
 * rolled back or refilled, a segment may continue with other atoms.
 */
#ifndef PROTOFS_CLOUD_MANIFEST_ATOM_INDEX_H
#define PROTOFS_CLOUD_MANIFEST_ATOM_INDEX_H

#include "base/buf.h"
#include "base/uuid.h"
#include "cloud/manifest/timeline.h"

constexpr int ATOM_INDEX_SPAN = 16 << 20;
constexpr int ATOM_INDEX_SIZE_MAX = 2 << 20; /* fits a span of empty frames */
constexpr int ATOM_INDEX_WORTH_MIN =
	64 << 10; /* fewer bytes are as cheap to download as their index */

struct atom_span {
	struct uuid segment;
	uint64_t created_ns, start;
};

struct atom_index {
	struct timeline_point origin;
	uint64_t last;    /* the last boundary */
	uint32_t *frames; /* the others, from the start of the span; the owner frees them */
	size_t count;
};

static inline uint64_t atom_span_start(uint64_t offset)
{
	return offset - offset % ATOM_INDEX_SPAN;
}

/* These build an object in OUT, which begins empty. */
[[nodiscard]] int atom_index_begin(struct buf *out, const struct atom_span *span,
				   const struct timeline_point *origin);
[[nodiscard]] int atom_index_add(struct buf *out, uint64_t distance);
[[nodiscard]] int atom_index_end(struct buf *out);

/* -EBADMSG IN is corrupt, or does not describe SPAN; -ENOMEM. */
[[nodiscard]] int atom_index_parse(struct slice in, const struct atom_span *span,
				   struct atom_index *ret);

#endif
