/* The thread behind the properties snapshot_interval and undo. It runs only in a role that can write. */
#ifndef PROTOFS_FS_POSIX_SNAP_SCHEDULE_H
#define PROTOFS_FS_POSIX_SNAP_SCHEDULE_H

#include "fs/posix/snap_handles.h"

struct fs;
struct remote_caller;
struct snap_schedule;

MUST_CHECK int snap_schedule_start(struct fs *fs, const struct snap_handles *handles,
				   struct snap_schedule **ret);
/* Requests the undo snapshot of an unmount, and waits for it until CALLER is gone. Both may be NULL. */
void snap_schedule_prepare_stop(struct snap_schedule *schedule, const struct remote_caller *caller);
void snap_schedule_stop(struct snap_schedule *schedule); /* accepts NULL */

/*
 * The retention policy: whether number AT of the COUNT scheduled SNAPSHOTS, oldest first, stays.
 * Up to the age KEEP_MS, those are the newest 24, and the first of each hour for a day, of each day
 * for 30 days, and of each week after that. The newest always stays.
 *
 * A snapshot also stands for those that were skipped after it because nothing had changed. It stays
 * about as long as any of them would.
 */
bool snap_schedule_keeps(const struct tree_snapshot *snapshots, size_t count, size_t at,
			 int64_t now_ms, int64_t interval_ms, int64_t keep_ms);

#endif
