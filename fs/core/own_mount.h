/* Lets the daemon use its own mount, for what only a call through the kernel achieves. */
#ifndef PROTOFS_FS_CORE_OWN_MOUNT_H
#define PROTOFS_FS_CORE_OWN_MOUNT_H

#include "fs/core/view.h"

/* TOP is the mountpoint, opened with O_PATH. Returns 0 or -errno, and leaves its descriptors open. */
typedef int own_mount_fn(int top, const char *path, uint64_t value);

/*
 * Returns the result of FN, which runs in a thread of its own. RET_THREAD may be nullptr; it gets that
 * thread's id before FN begins. -ETIMEDOUT: FN goes on, after a second. -ENODEV: the mountpoint shows
 * something else.
 */
[[nodiscard]] int own_mount_call(const struct fs *fs, own_mount_fn *fn, const char *path,
				 uint64_t value, atomic_int *ret_thread);

#endif
