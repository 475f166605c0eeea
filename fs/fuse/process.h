/* What /proc says about the callers of the mount. */
#ifndef PROTOFS_FS_FUSE_PROCESS_H
#define PROTOFS_FS_FUSE_PROCESS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/attr.h"

/* The thread group of the thread TID. -ESRCH: it is gone, or not visible from here. */
MUST_CHECK int process_of_thread(pid_t tid, pid_t *ret);

enum process_fate {
	PROCESS_LIVES,
	PROCESS_CANCELLED, /* it survives, but has to handle a signal that asks it to stop */
	PROCESS_DIES, /* a signal is pending that it neither handles, blocks nor ignores, and that ends it */
	PROCESS_UNSEEN,
};

/* What becomes of the process of the thread TID, as soon as that leaves the kernel. 0: nobody knows which it is. */
enum process_fate process_fate(pid_t tid);

/* Whether the thread TID is on its way out after a deadly signal. */
bool process_was_killed(pid_t tid);

/* The working directory of the thread TID. Its filesystem is not asked. -ESRCH; -EACCES. */
MUST_CHECK int process_directory(pid_t tid, dev_t *ret_device, uint64_t *ret_id);

/*
 * Whether that directory, whose filesystem has DEVICE, lies in a FUSE mount that was detached, and whose daemon has ended. A
 * filesystem that is still mounted is not asked, as it may hang.
 */
bool process_directory_is_dead(pid_t tid, dev_t device);

/* Whether this process may look at the working directories of all others. */
bool process_sees_all(void);

/*
 * Whether PROCESS holds a lock by flock(2), for itself alone, on the file INODE of the filesystem that is mounted at
 * MOUNTPOINT. The kernel keeps these locks, and no request tells of them.
 */
bool process_holds_lock(pid_t process, const char *mountpoint, uint64_t inode);

#endif
