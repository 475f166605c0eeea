/* Information from /proc about the processes that use the mount. */
#ifndef PROTOFS_FS_FUSE_PROCESS_H
#define PROTOFS_FS_FUSE_PROCESS_H

#include <stdint.h>
#include <sys/types.h>

/* The thread group of the thread TID. -ESRCH: it is gone, or not visible from here. */
[[nodiscard]] int process_of_thread(pid_t tid, pid_t *ret);

/* The ids with which the thread TID accesses files. -ESRCH as above. */
[[nodiscard]] int process_ids(pid_t tid, uid_t *ret_uid, gid_t *ret_gid);

/* Lists up to MAX supplementary groups of the thread TID, and returns how many. */
size_t process_groups(pid_t tid, uint32_t *ret, size_t max);

struct author_process;
/* -ESRCH as above, also for a zombie. It waits while PROCESS is within execve(2). */
[[nodiscard]] int process_describe(pid_t process, struct author_process *ret, pid_t *ret_parent);

enum process_fate {
	PROCESS_LIVES,
	PROCESS_CANCELLED, /* it survives, but has to handle a signal that asks it to stop */
	PROCESS_DIES, /* a fatal signal is pending that it neither handles, blocks nor ignores */
	PROCESS_UNSEEN,
};

/*
 * What pending signals will do to thread TID when it leaves the kernel. TID is 0 for an invisible
 * caller.
 */
enum process_fate process_fate(pid_t tid);

/* Whether thread TID is exiting because of a fatal signal. */
bool process_was_killed(pid_t tid);

/* Whether thread TID runs the program NAME. */
bool process_is_named(pid_t tid, const char *name);

/* Whether PROCESS exists. 0 is none. */
bool process_lives(pid_t process);
/*
 * Whether thread TID has, among its first 64 descriptors, one for the node ID of the mount on DEVICE. False if it cannot be
 * seen. Sends no request.
 */
bool process_has_open(pid_t tid, dev_t device, uint64_t id);
/* Likewise, for one that holds an exclusive flock(2). */
bool process_has_flock(pid_t tid, dev_t device, uint64_t id);

/*
 * The device and FUSE node id (otherwise 0) of the working directory of TID. Sends no request.
 * -ESRCH, -EACCES.
 */
[[nodiscard]] int process_directory(pid_t tid, dev_t *ret_device, uint64_t *ret_id);

/*
 * Whether that directory, on DEVICE, is in a detached FUSE mount whose daemon has exited. A
 * filesystem that is still mounted is not probed, because it may hang.
 */
bool process_directory_is_dead(pid_t tid, dev_t device);

/* Whether this process may look at the working directories of all others. */
bool process_sees_all(void);

#endif
