/* Reaches the directory beneath a mount, and changes its immutable flag. */
#include "daemon/guard/guard.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/fs.h>
#include <linux/mount.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/fd.h"
#include "process/log.h"

int guard_open(const char *mountpoint)
{
	const char *slash = strrchr(mountpoint, '/');
	char parent[PATH_MAX];

	if (!slash)
		return -EINVAL;
	(void)snprintf(parent, sizeof(parent), "%.*s/", (int)(slash - mountpoint), mountpoint);
	/* A detached bind mount, which has no submounts. */
	CLEANUP(fd_close)
	int tree = (int)syscall(SYS_open_tree, AT_FDCWD, parent, OPEN_TREE_CLONE | O_CLOEXEC);
	if (tree < 0)
		return -errno;
	int fd = openat(tree, slash + 1, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

/* Returns 1 if the flag has changed. */
static int change(int directory, bool immutable)
{
	int flags = 0;

	if (ioctl(directory, FS_IOC_GETFLAGS, &flags) < 0)
		return -errno;
	if (((flags & FS_IMMUTABLE_FL) != 0) == immutable)
		return 0;
	flags ^= FS_IMMUTABLE_FL;
	return ioctl(directory, FS_IOC_SETFLAGS, &flags) < 0 ? -errno : 1;
}

int guard_set(int directory)
{
	return change(directory, true);
}

int guard_clear(int directory)
{
	return change(directory, false);
}

int guard_mountpoint(const char *mountpoint)
{
	CLEANUP(fd_close) int directory = guard_open(mountpoint);
	char hidden[HIDDEN_TEXT_LENGTH];

	if (directory < 0)
		return directory;
	if (*hidden_describe(directory, ".", hidden))
		return -ENOTEMPTY;
	const int r = guard_set(directory);
	if (r <= 0)
		return r == -EROFS ? 0 : r;
	log_warning("the directory '%s' now refuses writes while nothing is mounted there. "
		    "`chattr -i` on it, or a mount with guard=no, undoes that",
		    mountpoint);
	return fsync(directory) < 0 ? -errno : 0;
}

int guard_release(const char *mountpoint)
{
	CLEANUP(fd_close) int directory = guard_open(mountpoint);
	int flags = 0;

	if (directory < 0 || ioctl(directory, FS_IOC_GETFLAGS, &flags) < 0)
		return 0; /* such a mount could not have set the flag either */
	return guard_clear(directory);
}
