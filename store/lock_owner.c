/* Reads and extends a store's lock file; lock_owner.h has the format. */
#include "store/lock_owner.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "process/log.h"
#include "process/progress.h"

enum {
	LOCK_SIZE = 128,
	POLL_MS = 10,
	SILENT_MS = 2000, /* after this long, a message explains the wait */
	FROZEN_S = 60,    /* without an update of the progress */
};

static const char closed_line[] = "closed\n", fenced_line[] = "fenced\n",
		  stopping_word[] = "stopping ";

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

/* Whether a live daemon is between its unmount and the release of its lock. WAS: at the last call. */
static bool is_stopping(const char *path, bool was, uint64_t *ret_bytes)
{
	char text[LOCK_SIZE] = "";
	struct stat st;
	size_t n;

	CLEANUP(fd_close) int fd = open_lock(path, O_RDONLY | O_NONBLOCK);
	if (fd < 0 || fstat(fd, &st) < 0 || fd_read_at(fd, text, sizeof(text) - 1, 0, &n) < 0)
		return false;
	const char *line = strstr(text, stopping_word);
	*ret_bytes = line ? strtoull(line + strlen(stopping_word), NULL, 10) : 0;
	/* The test of the lock comes last, because it can make another process fail to take it. */
	return (line || (was && strstr(text, closed_line))) &&
	       llabs((long long)(time(NULL) - st.st_mtime)) < FROZEN_S &&
	       flock(fd, LOCK_SH | LOCK_NB) < 0;
}

static bool is_signalled(void)
{
	sigset_t set;

	return sigpending(&set) == 0 && (sigismember(&set, SIGTERM) || sigismember(&set, SIGINT));
}

bool lock_owner_await_upload(const char *path, uint64_t wait_ms)
{
	const uint64_t began_ms = clock_now_ms();
	char size[TEXT_SIZE_LENGTH];
	uint64_t bytes = 0, total = 0;
	bool waited = false;

	while (is_stopping(path, waited, &bytes) && clock_now_ms() - began_ms < wait_ms &&
	       !is_signalled()) {
		if (total == 0 && bytes > 0 && clock_now_ms() >= began_ms + SILENT_MS) {
			log_warning("'%s' is unmounted; waiting until its daemon has uploaded %s",
				    path, text_size(bytes, size));
			total = bytes;
			progress_begin("uploading", total);
		}
		if (bytes < total)
			progress_at(total - bytes);
		waited = true;
		clock_sleep_ms(POLL_MS);
	}
	if (total > 0)
		progress_end();
	return waited;
}

/* Appends LINES, in place of the line "stopping". After a failure, readers assume an unclean close. */
static void write_state(const char *path, const char *lines)
{
	char text[LOCK_SIZE] = "";
	size_t n = 0;

	CLEANUP(fd_close) int fd = open_lock(path, O_RDWR);
	if (fd < 0 || fd_read_at(fd, text, sizeof(text) - 1, 0, &n) < 0)
		return;
	const char *old = strstr(text, stopping_word);
	const size_t at = old ? (size_t)(old - text) : n, end = at + strlen(lines);
	if (pwrite(fd, lines, end - at, (off_t)at) > 0 && end < n)
		(void)!ftruncate(fd, (off_t)end);
}

void lock_owner_stopping(const char *path, uint64_t bytes)
{
	char text[LOCK_SIZE];

	(void)snprintf(text, sizeof(text), "%s%" PRIu64 "\n", stopping_word, bytes);
	write_state(path, text);
}

void lock_owner_closed(const char *path, const struct backlog *backlog)
{
	char text[LOCK_SIZE];

	(void)snprintf(text, sizeof(text), "%s%s%s%s", closed_line, backlog->size,
		       *backlog->size ? "\n" : "", backlog->fenced ? fenced_line : "");
	write_state(path, text);
}
