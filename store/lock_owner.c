/* Reads and extends a store's lock file; lock_owner.h has the format. */
#include "store/lock_owner.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "base/fd.h"

enum { LOCK_SIZE = 64 };

static const char closed_line[] = "closed\n", fenced_line[] = "fenced\n";

static int open_lock(const char *path, int flags)
{
	CLEANUP(fd_close) int top = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
	int fd = top < 0 ? -1 : openat(top, "lock", flags | O_CLOEXEC | O_NOFOLLOW);
	return fd < 0 ? -errno : fd;
}

int lock_owner_find(const char *path, struct lock_owner *ret)
{
	char text[LOCK_SIZE] = "";
	size_t n = 0;

	CLEANUP(fd_close) int fd = open_lock(path, O_RDONLY);
	if (fd < 0)
		return fd;
	/* Test the lock before reading: the owner writes before it unlocks. */
	bool held = flock(fd, LOCK_SH | LOCK_NB) < 0;
	if (held && errno != EWOULDBLOCK)
		return -errno;
	int r = fd_read_at(fd, text, sizeof(text) - 1, 0, &n);
	if (r < 0)
		return r;
	const char *closed = strstr(text, closed_line);
	*ret = (struct lock_owner){
		.pid = (pid_t)strtol(text, NULL, 10),
		.held = held,
		.closed = closed != NULL,
	};
	if (closed) {
		const char *behind = closed + strlen(closed_line);
		(void)snprintf(ret->backlog.size, sizeof(ret->backlog.size), "%.*s",
			       (int)strcspn(behind, "\n"), behind);
		ret->backlog.fenced = strstr(behind, fenced_line) != NULL;
	}
	return 0;
}

void lock_owner_closed(const char *path, const struct backlog *backlog)
{
	char text[LOCK_SIZE];
	int n = snprintf(text, sizeof(text), "%s%s%s%s", closed_line, backlog->size,
			 *backlog->size ? "\n" : "", backlog->fenced ? fenced_line : "");
	CLEANUP(fd_close) int fd = open_lock(path, O_WRONLY | O_APPEND);
	int r = fd < 0 ? fd : fd_write(fd, text, (size_t)n);
	(void)r; /* readers then assume an unclean close */
}
