/* Tells whether a repair has lost the newest root. Older roots are only history. */
#ifndef PROTOFS_ADMIN_CHECK_NEWEST_ROOT_H
#define PROTOFS_ADMIN_CHECK_NEWEST_ROOT_H

#include "engine/disk.h"

struct fsck_newest_root {
	uint64_t readable;
	uint64_t time_ns;  /* of that root */
	uint64_t expected; /* see root_log_expected() */
};

/* Corruption is not an error. */
MUST_CHECK int fsck_newest_root(struct disk *disk, struct fsck_newest_root *ret);

#endif
