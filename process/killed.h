/*
 * A daemon can be killed while one of its threads waits for its own mount: for a writeback, or for the lock of a directory in
 * which it invalidates a name. That thread cannot end, and keeps /dev/fuse open. Every access to the mount then hangs, until
 * another process aborts the connection.
 */
#ifndef PROTOFS_PROCESS_KILLED_H
#define PROTOFS_PROCESS_KILLED_H

#include <sys/types.h>

struct mountinfo;

/* Whether PID runs this program, and has a thread that was killed and has not ended. */
bool killed_is_pending(pid_t pid);

/* Fails all requests to the mount of DEVICE, through /sys/fs/fuse/connections. -errno. */
[[nodiscard]] int killed_abort_device(dev_t device);
/* The same. Root needs no /sys. The mount stays in place. */
[[nodiscard]] int killed_abort(const struct mountinfo *mount);

/*
 * killed_abort_device() in two steps. The descriptor stays with its connection, also after a lazy unmount, and never
 * reaches a later mount that has the same device number. -errno.
 */
[[nodiscard]] int killed_open_abort(dev_t device);
[[nodiscard]] int killed_abort_fd(int fd);

#endif
