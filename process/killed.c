/* Recognizes a killed daemon that cannot exit, and frees it; see killed.h. */
#include "process/killed.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/io.h"
#include "base/os/dir_iter.h"
#include "process/mountinfo.h"

constexpr int PATH_SIZE = 320;
constexpr int STATUS_SIZE = 4096;
constexpr int NAME_SIZE = 32;

/* A pid from another namespace can name an unrelated process here. */
static bool runs_this_program(pid_t pid)
{
	char path[PATH_SIZE], name[NAME_SIZE];

	(void)snprintf(path, sizeof(path), "/proc/%d/comm", (int)pid);
	(void)io_read_start(AT_FDCWD, path, name, sizeof(name));
	return strstr(name, "protofs");
}

/* The kernel ends the threads of a process by making SIGKILL pending for each. */
static bool thread_is_killed(pid_t pid, const char *thread)
{
	static const char label[] = "\nSigPnd:";
	char path[PATH_SIZE], status[STATUS_SIZE];

	(void)snprintf(path, sizeof(path), "/proc/%d/task/%s/status", (int)pid, thread);
	(void)io_read_start(AT_FDCWD, path, status, sizeof(status));
	const char *mask = strstr(status, label);
	return mask && strtoull(mask + strlen(label), nullptr, 16) & 1ULL << (SIGKILL - 1);
}

bool killed_is_pending(pid_t pid)
{
	CLEANUP(dir_iter_close) struct dir_iter threads = {};
	char path[PATH_SIZE];

	if (pid <= 0 || !runs_this_program(pid))
		return false;
	(void)snprintf(path, sizeof(path), "/proc/%d/task", (int)pid);
	int r = dir_iter_open(AT_FDCWD, path, &threads);
	while (dir_iter_next(&threads, &r)) {
		if (thread_is_killed(pid, threads.name))
			return true;
	}
	return false;
}

int killed_open_abort(dev_t device)
{
	char path[PATH_SIZE];

	(void)snprintf(path, sizeof(path), "/sys/fs/fuse/connections/%u/abort", minor(device));
	const int fd = open(path, O_WRONLY | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

int killed_abort_fd(int fd)
{
	return write(fd, "1", 1) != 1 ? -errno : 0;
}

int killed_abort_device(dev_t device)
{
	CLEANUP(fd_close) int fd = killed_open_abort(device);

	return fd < 0 ? fd : killed_abort_fd(fd);
}

int killed_abort(const struct mountinfo *mount)
{
	const int r = killed_abort_device(mount->device);
	if (r == 0 || geteuid() != 0)
		return r;

	/* A forced unmount aborts first. It then finds the mount busy, so the directory beneath stays covered. */
	CLEANUP(fd_close) int busy = open(mount->mountpoint, O_PATH | O_CLOEXEC);
	if (busy < 0)
		return -errno;
	return umount2(mount->mountpoint, MNT_FORCE | UMOUNT_NOFOLLOW) < 0 && errno != EBUSY
		       ? -errno
		       : 0;
}
