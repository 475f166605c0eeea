/* The retention policy: which automatic snapshots stay. Ages follow the clock of tree/snapshot/aging.h. */
#ifndef PROTOFS_FS_POSIX_SNAP_THINNING_H
#define PROTOFS_FS_POSIX_SNAP_THINNING_H

#include "tree/tree.h"

/* The snapshots of one series never displace those of another. */
enum snap_series {
	SERIES_USER,      /* never deleted */
	SERIES_SCHEDULE,  /* of snapshot_interval; see snap_thinning_keeps() */
	SERIES_UNDO,      /* of every five minutes; likewise */
	SERIES_RESCUE,    /* format 8 took them. They stay for a running day, at most KEEP_MS */
	SERIES_REQUESTED, /* other undo snapshots, such as that of a revert; all stay for KEEP_MS */
};

enum snap_series snap_series_of(const struct tree_snapshot *snapshot);

struct snap_policy {
	bool undo; /* it is for the last three series; otherwise for SERIES_SCHEDULE */
	int64_t interval_ms, keep_ms;
};

/* Calls REMOVE for each snapshot that POLICY no longer keeps, until that returns an error. */
typedef int snap_remove_fn(void *arg, const struct tree_snapshot *snapshot);
[[nodiscard]] int snap_thin(struct tree *tree, const struct snap_policy *policy,
			    snap_remove_fn *remove, void *arg);

/*
 * Whether number AT of the COUNT SNAPSHOTS of a periodic series, oldest first, stays. Up to the age
 * KEEP_MS, those are the newest 24, and the first of each hour for a day, of each day for 30 days, and
 * of each week after that. So is the last before a pause of a quarter of that step, such as the end of
 * a working day in any time zone. The newest always stays.
 *
 * A snapshot also stands for those that were skipped after it because nothing had changed. It stays
 * about as long as any of them would.
 */
bool snap_thinning_keeps(const struct tree_snapshot *snapshots, size_t count, size_t at,
			 int64_t now_ms, int64_t interval_ms, int64_t keep_ms);

#endif
