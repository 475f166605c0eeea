/* What `protofs scrub` asks of a target, besides reads. */
#ifndef PROTOFS_ADMIN_TARGET_SCRUB_H
#define PROTOFS_ADMIN_TARGET_SCRUB_H

#include "admin/target/target.h"
#include "base/segment_ranges.h"

/*
 * Lets the daemon restore RANGE, of at most ENGINE_SUM_SIZE, from a copy. Only another read shows
 * whether it could. False if it has not tried, as for an unmounted store.
 */
bool target_scrub_repair(struct target *target, const struct segment_range *range);
/*
 * Stores the result of a whole scrub, and the damage that its reads have found. Does nothing on a
 * read-only mount or disk, for an older daemon, or in another user's store.
 */
MUST_CHECK int target_scrub_record(struct target *target, uint64_t verified, uint64_t repaired,
				   struct reterr *err);

#endif
