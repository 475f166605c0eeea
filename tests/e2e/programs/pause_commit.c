/*
 * A library to preload: it stops the process just before a manifest appears in a file:// bucket.
 *
 *     LD_PRELOAD=pause_commit.so PAUSE_COMMIT=FILE protofs mount...
 *
 * A test creates FILE to ask for one pause, and ends the pause with SIGCONT.
 */
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

/* Lets the commit's other requests finish. Their answers are then stale after the pause. */
constexpr int HEAD_START_US = 20000;

static bool holds_manifests(int dir_fd)
{
	char name[64], path[PATH_MAX] = "";

	(void)snprintf(name, sizeof(name), "/proc/self/fd/%d", dir_fd);
	const char *last = readlink(name, path, sizeof(path) - 1) > 0 ? strrchr(path, '/')
								      : nullptr;
	return last && strcmp(last, "/roots") == 0;
}

int linkat(int fromfd, const char *from, int tofd, const char *to, int flags)
{
	const char *request = getenv("PAUSE_COMMIT");

	if (request && holds_manifests(tofd) && unlink(request) == 0) {
		(void)usleep(HEAD_START_US); /* sleeps: a slow request */
		(void)raise(SIGSTOP);
	}
	return (int)syscall(SYS_linkat, fromfd, from, tofd, to, flags);
}
