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
#include "base/os/proc_locks.h"
#include "base/text/decimal.h"
#include "process/exit_code.h"
#include "process/log.h"
#include "process/progress.h"

constexpr int LOCK_SIZE = 160 + RETERR_TEXT_SIZE;
constexpr int POLL_MS = 10;
constexpr int SILENT_MS = 2000; /* after this long, a message explains the wait */
constexpr int FROZEN_S = 60;    /* without an update of the progress */

static const char closed_line[] = "closed\n", fenced_line[] = "fenced\n",
		  unreleased_line[] = "unreleased\n", kept_line[] = "kept\n",
		  waived_line[] = "waived\n", unreplicated_line[] = "unreplicated\n",
		  stopping_word[] = "stopping ", cause_word[] = "cause ";

static int open_lock(const char *path, int flags)
{
	CLEANUP(fd_close) int top = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
	int fd = top < 0 ? -1 : openat(top, "lock", flags | O_CLOEXEC | O_NOFOLLOW);
	return fd < 0 ? -errno : fd;
}

/* Returns what follows START at the beginning of a line, or nullptr. */
static const char *after(const char *text, const char *start)
{
	for (const char *at = strstr(text, start); at; at = strstr(at + 1, start))
		if (at == text || at[-1] == '\n')
			return at + strlen(start);
	return nullptr;
}

static void copy_line(const char *line, char *ret, size_t size)
{
	if (line)
		(void)snprintf(ret, size, "%.*s", (int)strcspn(line, "\n"), line);
}

static bool parse_progress(const char *text, struct stop_progress *ret)
{
	const char *line = after(text, stopping_word);
	char *rest;

	*ret = (struct stop_progress){};
	if (!line)
		return false;
	ret->bytes = strtoull(line, &rest, 10);
	ret->bandwidth = strtoull(rest, &rest, 10);
	ret->durable = strtoull(rest, &rest, 10) == 1;
	if (*rest == ' ') /* earlier versions end the line here */
		ret->left_s = strtoull(rest, &rest, 10);
	if (*rest == ' ')
		copy_line(rest + 1, ret->cause, sizeof(ret->cause));
	return true;
}

const char *lock_owner_progress_text(const struct stop_progress *progress,
				     char ret[static STOP_PROGRESS_TEXT_SIZE])
{
	char size[TEXT_SIZE_LENGTH], rate[TEXT_SIZE_LENGTH];

	if (progress->bandwidth == 0)
		return text_size(progress->bytes, ret);
	(void)snprintf(ret, STOP_PROGRESS_TEXT_SIZE, "%s (the option bandwidth allows %s/s)",
		       text_size(progress->bytes, size), text_size(progress->bandwidth, rate));
	return ret;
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
	const char *closed = after(text, closed_line);
	*ret = (struct lock_owner){
		.pid = (pid_t)strtol(text, nullptr, 10),
		.held = held,
		.closed = closed != nullptr,
	};
	copy_line(closed, ret->backlog.size, sizeof(ret->backlog.size));
	copy_line(after(text, cause_word), ret->backlog.cause, sizeof(ret->backlog.cause));
	ret->backlog.fenced = after(text, fenced_line) != nullptr;
	ret->backlog.unreleased = after(text, unreleased_line) != nullptr;
	ret->backlog.keeps_claim = after(text, kept_line) != nullptr;
	ret->backlog.unreplicated = after(text, unreplicated_line) != nullptr;
	ret->backlog.waived = after(text, waived_line) != nullptr;
	(void)parse_progress(text, &ret->progress);
	return 0;
}

pid_t lock_owner_pid(const char *path)
{
	char text[LOCK_SIZE] = "";
	size_t n;

	CLEANUP(fd_close) int fd = open_lock(path, O_RDONLY | O_NONBLOCK);
	if (fd < 0 || fd_read_at(fd, text, sizeof(text) - 1, 0, &n) < 0)
		return 0;
	return (pid_t)strtol(text, nullptr, 10);
}

pid_t lock_owner_holder(const char *path)
{
	CLEANUP(fd_close) int fd = open_lock(path, O_RDONLY | O_NONBLOCK);

	return fd < 0 ? 0 : proc_locks_holder(fd, lock_owner_pid(path));
}

/* Whether a live daemon is between its unmount and the release of its lock. WAS: at the last call. */
static bool is_stopping(const char *path, bool was, struct stop_progress *ret)
{
	char text[LOCK_SIZE] = "";
	struct stat st;
	size_t n;

	CLEANUP(fd_close) int fd = open_lock(path, O_RDONLY | O_NONBLOCK);
	if (fd < 0 || fstat(fd, &st) < 0 || fd_read_at(fd, text, sizeof(text) - 1, 0, &n) < 0)
		return false;
	/* The test of the lock comes last, because it can make another process fail to take it. */
	return (parse_progress(text, ret) || (was && after(text, closed_line))) &&
	       llabs((long long)(time(nullptr) - st.st_mtime)) < FROZEN_S &&
	       flock(fd, LOCK_SH | LOCK_NB) < 0;
}

bool lock_owner_is_uploading(const char *path, struct stop_progress *ret)
{
	return is_stopping(path, false, ret);
}

static bool is_signalled(void)
{
	sigset_t set;

	return sigpending(&set) == 0 && (sigismember(&set, SIGTERM) || sigismember(&set, SIGINT));
}

bool lock_owner_await_upload(const char *path, uint64_t wait_ms)
{
	const uint64_t began_ms = clock_now_ms();
	char text[STOP_PROGRESS_TEXT_SIZE];
	struct stop_progress left;
	uint64_t total = 0;
	bool waited = false, explained = false;

	while (is_stopping(path, waited, &left) && clock_now_ms() - began_ms < wait_ms &&
	       !is_signalled()) {
		if (total == 0 && left.bytes > 0 && clock_now_ms() >= began_ms + SILENT_MS) {
			log_warning("'%s' is unmounted; waiting until its daemon has uploaded %s",
				    path, lock_owner_progress_text(&left, text));
			total = left.bytes;
			progress_begin("uploading", total);
		}
		if (*left.cause && !explained && clock_now_ms() >= began_ms + SILENT_MS) {
			log_warning("the upload fails, and is retried for at most %" PRIu64
				    " s more (stop_timeout): %s",
				    left.left_s, left.cause);
			explained = true;
		}
		if (left.bytes > 0 && left.bytes < total) /* a daemon that gives up reports 0 too */
			progress_at(total - left.bytes);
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
	const char *old = after(text, stopping_word);
	const size_t at = old ? (size_t)(old - text) - strlen(stopping_word) : n,
		     end = at + strlen(lines);
	if (pwrite(fd, lines, end - at, (off_t)at) > 0 && end < n)
		(void)!ftruncate(fd, (off_t)end);
}

void lock_owner_stopping(const char *path, const struct stop_progress *progress)
{
	char text[LOCK_SIZE];

	(void)snprintf(text, sizeof(text), "%s%" PRIu64 " %" PRIu64 " %d %" PRIu64 " %.*s\n",
		       stopping_word, progress->bytes, progress->bandwidth, progress->durable,
		       progress->left_s, (int)strcspn(progress->cause, "\n"), progress->cause);
	write_state(path, text);
}

int backlog_exit_code(const struct backlog *backlog)
{
	if (backlog->unreleased)
		return EXIT_CODE_FAILED;
	if (backlog->unreplicated || ((*backlog->size || backlog->keeps_claim) && !backlog->waived))
		return EXIT_CODE_BACKLOG;
	return EXIT_CODE_DONE;
}

void lock_owner_closed(const char *path, const struct backlog *backlog)
{
	char text[LOCK_SIZE];

	(void)snprintf(
		text, sizeof(text), "%s%s%s%s%s%s%s%s", closed_line, backlog->size,
		*backlog->size || backlog->unreleased || backlog->keeps_claim || backlog->fenced ||
				backlog->unreplicated
			? "\n"
			: "",
		backlog->fenced ? fenced_line : "", backlog->unreleased ? unreleased_line : "",
		backlog->keeps_claim ? kept_line : "",
		backlog->waived && (*backlog->size || backlog->keeps_claim) ? waived_line : "",
		backlog->unreplicated ? unreplicated_line : "");
	const size_t used = strlen(text);
	if (*backlog->cause)
		(void)snprintf(text + used, sizeof(text) - used, "%s%.*s\n", cause_word,
			       (int)strcspn(backlog->cause, "\n"), backlog->cause);
	write_state(path, text);
}
