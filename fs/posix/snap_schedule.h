/* The thread behind the properties snapshot_interval and undo. It runs only in a role that can write. */
#ifndef PROTOFS_FS_POSIX_SNAP_SCHEDULE_H
#define PROTOFS_FS_POSIX_SNAP_SCHEDULE_H

#include "fs/posix/snap_handles.h"

struct fs;
struct remote_caller;
struct snap_schedule;

[[nodiscard]] int snap_schedule_start(struct fs *fs, struct snap_handles *handles,
				      struct snap_schedule **ret);
/* Requests the undo snapshot of an unmount, and waits for it until CALLER is gone. Both may be nullptr. */
void snap_schedule_prepare_stop(struct snap_schedule *schedule, const struct remote_caller *caller);
void snap_schedule_stop(struct snap_schedule *schedule); /* accepts nullptr */

#endif
