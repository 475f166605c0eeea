/* The watcher process of auto_unmount. It detects the daemon's exit by EOF on a pipe. */
#include "daemon/unmount_watcher.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "process/exit_code.h"
#include "process/inherited.h"
#include "process/mountinfo.h"

/* Returns when the process that has the other end of the pipe FD is gone. */
static void await_end(int fd)
{
	char byte;
	while (read(fd, &byte, 1) < 0 && errno == EINTR)
		;
}

/* Only a dead mount is removed: it is ours, or was in the way of the next one anyway. */
static int remove_dead(const char *mountpoint)
{
	struct mountinfo there;
	int r = mountinfo_at(mountpoint, &there);

	if (r == 0 && mountinfo_is_dead(&there))
		r = mountinfo_unmount(mountpoint, true);
	return r < 0 && r != -ENOENT ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

NORETURN static void watch(const char *mountpoint, int fd)
{
	/* These reach the whole process group, and the watcher must outlast the final commit. */
	static const int ignored[] = {SIGTERM, SIGINT, SIGHUP};

	for (size_t i = 0; i < ARRAY_SIZE(ignored); i++)
		(void)signal(ignored[i], SIG_IGN);
	(void)setsid();
	int null = open("/dev/null", O_RDWR);
	for (int to = STDIN_FILENO; null >= 0 && to <= STDERR_FILENO; to++)
		(void)dup2(null, to);
	(void)dup2(fd, STDIN_FILENO);
	inherited_files();
	(void)!chdir("/");
	await_end(STDIN_FILENO);
	_exit(remove_dead(mountpoint));
}

int unmount_watcher_start(const char *mountpoint)
{
	int fds[2];
	if (pipe2(fds, O_CLOEXEC) < 0)
		return -errno;
	pid_t child = fork();
	int r = child < 0 ? -errno : 0;
	if (child == 0) {
		(void)close(fds[1]);
		watch(mountpoint, fds[0]);
	}
	(void)close(fds[0]);
	if (r < 0)
		(void)close(fds[1]);
	return r; /* the write end stays open until the daemon exits */
}
