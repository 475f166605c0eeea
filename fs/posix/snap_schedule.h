/* The thread behind the property snapshot_interval. It runs only in a role that can write. */
#ifndef PROTOFS_FS_POSIX_SNAP_SCHEDULE_H
#define PROTOFS_FS_POSIX_SNAP_SCHEDULE_H

#include "fs/posix/snap_handles.h"

struct fs;
struct snap_schedule;

MUST_CHECK int snap_schedule_start(struct fs *fs, const struct snap_handles *handles,
				   struct snap_schedule **ret);
void snap_schedule_stop(struct snap_schedule *schedule); /* accepts NULL */

/*
 * The retention policy: whether number AT of the COUNT scheduled SNAPSHOTS, oldest first, stays.
 * Up to the age KEEP_MS, those are the newest 24, and the first of each hour for a day, of each day
 * for 30 days, and of each week after that. The newest always stays.
 */
bool snap_schedule_keeps(const struct tree_snapshot *snapshots, size_t count, size_t at,
			 int64_t now_ms, int64_t keep_ms);

#endif
