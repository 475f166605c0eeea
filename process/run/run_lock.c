/* The lock of `protofs run` on the parent directory of a mountpoint; see run_lock.h. */
#include "process/run/run_lock.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "base/fd.h"
#include "base/hash.h"

int run_lock_open_directory(const char *mountpoint)
{
	const char *slash = strrchr(mountpoint, '/');
	char parent[PATH_MAX];

	if (!slash)
		return -EINVAL;
	(void)snprintf(parent, sizeof(parent), "%.*s/", (int)(slash - mountpoint), mountpoint);
	const int fd = open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

/* Opens the directory, and applies the fcntl(2) COMMAND to LOCK at the mountpoint's offset. */
static int apply(const char *mountpoint, int command, struct flock *lock)
{
	const char *slash = strrchr(mountpoint, '/');

	if (!slash)
		return -EINVAL;
	lock->l_whence = SEEK_SET;
	lock->l_start = (off_t)(hash64_of(slash, strlen(slash)) >> 2);
	lock->l_len = 1;
	CLEANUP(fd_close) int fd = run_lock_open_directory(mountpoint);
	if (fd >= 0 && fcntl(fd, command, lock) < 0)
		return -errno;
	return fd_take(&fd);
}

int run_lock_take(const char *mountpoint)
{
	return apply(mountpoint, F_OFD_SETLK, &(struct flock){.l_type = F_RDLCK});
}

int run_lock_is_held(const char *mountpoint)
{
	struct flock lock = {.l_type = F_WRLCK};
	CLEANUP(fd_close) int fd = apply(mountpoint, F_OFD_GETLK, &lock);

	return fd < 0 ? fd : lock.l_type != F_UNLCK;
}
