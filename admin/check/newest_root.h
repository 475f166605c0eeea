/* Tells whether a repair has lost the newest root. Older roots are only history. */
#ifndef PROTOFS_ADMIN_CHECK_NEWEST_ROOT_H
#define PROTOFS_ADMIN_CHECK_NEWEST_ROOT_H

#include "engine/disk.h"
#include "engine/engine.h"

struct fsck_newest_root {
	uint64_t first; /* of the log */
	uint64_t readable;
	uint64_t time_ns;  /* of that root */
	uint64_t expected; /* see root_log_expected() */
	uint64_t expected_ns;
	uint64_t batches_end; /* the first root after the root batches; 0: there are none */
	bool has_atoms;
	bool has_segment; /* the one that the caller has named */
};

/* Corruption is not an error. */
[[nodiscard]] int fsck_newest_root(struct disk *disk, const struct uuid *segment,
				   struct fsck_newest_root *ret);
bool fsck_newest_root_is_lost(const struct fsck_newest_root *before,
			      const struct fsck_newest_root *after);

#endif
