/*
 * A target as a segment_source, for verifying the remote. It finds and reads segments, but does not
 * know which are final, so it cannot feed an uploader.
 */
#ifndef PROTOFS_ADMIN_TARGET_SEGMENT_SOURCE_H
#define PROTOFS_ADMIN_TARGET_SEGMENT_SOURCE_H

#include <protofs/segment_source.h>

#include "admin/target/segments.h"

struct target_source {
	struct segment_source source;
	struct target *target; /* borrowed */
	struct segments segments;
	struct segment_ranges lost;
};

/* Takes a snapshot of the segment list. */
[[nodiscard]] int target_source_init(struct target_source *ret, struct target *target,
				     struct reterr *err);
void target_source_done(struct target_source *source);

#endif
