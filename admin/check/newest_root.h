/* Tells whether a repair has lost the newest root. Older roots are only history. */
#ifndef PROTOFS_ADMIN_CHECK_NEWEST_ROOT_H
#define PROTOFS_ADMIN_CHECK_NEWEST_ROOT_H

#include "base/root_history.h"
#include "engine/disk.h"
#include "engine/engine.h"

struct fsck_newest_root {
	uint64_t readable;
	uint64_t time_ns;  /* of that root */
	uint64_t expected; /* see root_log_expected() */
	uint64_t expected_ns;
};

/* Corruption is not an error. */
MUST_CHECK int fsck_newest_root(struct disk *disk, struct fsck_newest_root *ret);
/* Whether the roots of a copy continue LOG, which may have reused their numbers after a loss. */
bool fsck_newest_root_precedes(const struct fsck_newest_root *log,
			       const struct root_history *history,
			       const struct engine_root *newest);
bool fsck_newest_root_is_lost(const struct fsck_newest_root *before,
			      const struct fsck_newest_root *after);

#endif
