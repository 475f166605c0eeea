/* The ioctls behind `protofs branch`, on an open directory. */
#ifndef PROTOFS_FS_CORE_BULK_H
#define PROTOFS_FS_CORE_BULK_H

#include <stdint.h>
#include <sys/ioctl.h>
#include <sys/types.h>

#include "base/lock.h"

/*
 * Until the directory is closed, dirsync does not commit the changes of the calling thread, which
 * calls fsync itself. No other thread is affected.
 */
#define BULK_BEGIN _IO(0xb7, 0x72)

struct bulk_need {
	uint64_t quota_bytes, disk_bytes;
};

/* Fails as tree_check_quota() or tree_check_margin() unless the rest of a job fits now. */
#define BULK_CHECK _IOW(0xb7, 0x73, struct bulk_need)

constexpr int BULK_THREADS_MAX = 64;

struct bulk_thread {
	pid_t id;
	uid_t uid;
	uint64_t directory, handle;
};

struct bulk {
	struct mutex lock; /* a leaf; protects the rest */
	struct bulk_thread threads[BULK_THREADS_MAX];
	size_t count;
};

void bulk_init(struct bulk *bulk);
void bulk_done(struct bulk *bulk);
/* -EBUSY: too many; -ESRCH: the thread is outside the daemon's pid namespace, and has no id. */
[[nodiscard]] int bulk_begin(struct bulk *bulk, const struct bulk_thread *thread);
void bulk_end(struct bulk *bulk, uint64_t directory, uint64_t handle);
bool bulk_has(struct bulk *bulk, pid_t thread, uid_t uid);

#endif
