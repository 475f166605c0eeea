/*
 * The segments of WHERE as a segment_source, as far as a check of the cloud needs it: finding and
 * reading them. Of a mounted store nobody is told what is final, so it is nothing to upload from.
 */
#ifndef PROTOFS_ADMIN_TARGET_SEGMENT_SOURCE_H
#define PROTOFS_ADMIN_TARGET_SEGMENT_SOURCE_H

#include <protofs/segment_source.h>

#include "admin/target/segments.h"

struct target_source {
	struct segment_source source;
	struct target *target; /* borrowed */
	struct segments segments;
};

/* As they are now: what is written later is not looked at. */
MUST_CHECK int target_source_init(struct target_source *ret, struct target *target,
				  struct reterr *err);
void target_source_done(struct target_source *source);

#endif
