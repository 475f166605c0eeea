/*
 * The lost ranges (engine/damage.h) in the upload plan. The source reads them as zeros.
 *
 *   1. No object is uploaded while a scanned segment has a range that the newest manifest lacks.
 *   2. Every manifest repeats a range until the objects of its segment are deleted.
 *   3. A segment with a range has no checksum in a manifest, since objects may keep the old bytes.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_PLAN_LOST_RANGES_H
#define PROTOFS_CLOUD_UPLOAD_PLAN_LOST_RANGES_H

#include "base/segment_ranges.h"

struct upload_plan;

struct upload_lost_ranges {
	struct segment_ranges local;  /* the source's, as of the last scan */
	struct segment_ranges listed; /* the newest confirmed manifest's; journaled */
	bool unlisted;                /* rule 1 applies */
};

void upload_lost_done(struct upload_lost_ranges *lost);
/* Both take the ranges out of SET: those that a scan has found, or a confirmed manifest has. */
void upload_lost_scanned(struct upload_plan *plan, struct segment_ranges *set);
void upload_lost_listed(struct upload_plan *plan, struct segment_ranges *set);
/* Adds the ranges for the next manifest to RET. -ENOMEM, -E2BIG. */
[[nodiscard]] int upload_lost_list(const struct upload_plan *plan, struct segment_ranges *ret);

/* Whether LOST has any range of SEGMENT. */
bool upload_lost_any(const struct segment_ranges *lost, const struct uuid *segment);
/* The first offset of SEGMENT, from OFFSET on, that is not in LOST. */
uint64_t upload_lost_skip(const struct segment_ranges *lost, const struct uuid *segment,
			  uint64_t offset);

#endif
