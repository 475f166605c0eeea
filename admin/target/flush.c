/* Writes to .ctl/flush in a thread, while the main thread polls stats.json for the progress bar. */
#include "admin/target/flush.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <yajl/yajl_tree.h>

#include "base/buf.h"
#include "base/clock.h"
#include "base/fd.h"
#include "base/io.h"
#include "process/exit_code.h"
#include "process/log.h"
#include "process/progress.h"
#include "process/views.h"

enum { POLL_MS = 100 };

struct flush {
	const char *mountpoint;
	enum flush_mode mode;
	int top;          /* the directory that holds .ctl/ */
	int fd;           /* .ctl/flush */
	atomic_bool done; /* the write has returned */
	int result;       /* what it returned; valid once `done` */
	bool warned;      /* of a stalled upload */
	bool started;     /* progress is shown */
	uint64_t total;   /* the largest backlog seen, in bytes */
};

/* Flushes twice: the second pass covers writes and garbage collection during a long first one. */
static void *run_flush(void *arg)
{
	struct flush *flush = arg;
	ssize_t n = write(flush->fd, "1", 1);
	if (n > 0 && flush->mode == FLUSH_FOR_UNMOUNT) /* an older daemon refuses this */
		(void)!write(flush->fd, "checkpoint", strlen("checkpoint"));
	if (n > 0) {
		n = write(flush->fd, "last", strlen("last"));
		if (n < 0 && errno == EINVAL) /* the daemon is an older one */
			n = write(flush->fd, "1", 1);
	}
	flush->result = n > 0 ? 0 : -errno;
	atomic_store(&flush->done, true);
	return NULL;
}

static const char *string_at(yajl_val stats, const char *a, const char *b, const char *c)
{
	const char *path[] = {a, b, c, NULL};
	yajl_val value = yajl_tree_get(stats, path, yajl_t_string);
	return value ? YAJL_GET_STRING(value) : "";
}

/* Parses stats.json; the caller frees the tree. NULL on any error. */
static yajl_val read_stats(const struct flush *flush)
{
	yajl_val stats;

	return views_read_stats(flush->top, &stats) < 0 ? NULL : stats;
}

static void show(struct flush *flush)
{
	const char *behind_path[] = {"cloud", "bytes_behind", NULL};
	yajl_val stats = read_stats(flush);
	yajl_val behind = stats ? yajl_tree_get(stats, behind_path, yajl_t_number) : NULL;
	const char *state = stats ? string_at(stats, "cloud", "state", NULL) : "";
	const char *why = stats ? string_at(stats, "cloud", "error", "text") : "";

	if (behind && YAJL_IS_INTEGER(behind) && YAJL_GET_INTEGER(behind) >= 0) {
		uint64_t bytes = (uint64_t)YAJL_GET_INTEGER(behind);
		if (!flush->started)
			progress_begin("uploading", flush->total = bytes);
		flush->started = true;
		if (bytes > flush->total)
			progress_total(flush->total = bytes);
		progress_at(flush->total - bytes);
	}
	bool held_up = strcmp(state, "waiting") == 0 || strcmp(state, "paused") == 0 ||
		       strcmp(state, "failed") == 0;
	if (held_up && *why && !flush->warned) {
		log_warning("'%s': the upload is stalled: %s; waiting (if you interrupt this, the "
			    "next mount uploads the rest)",
			    flush->mountpoint, why);
		flush->warned = true;
	}
	yajl_tree_free(stats);
}

/* Logs the cause of a failed flush, as stats.json reports it. */
static void log_failure(const struct flush *flush)
{
	yajl_val stats = read_stats(flush);
	const char *why = stats ? string_at(stats, "cloud", "error", "text") : "";
	const char *reason = stats ? string_at(stats, "read_only_reason", NULL, NULL) : "";

	if (!*why)
		why = *reason                   ? reason
		      : flush->result == -EROFS ? "the mount is read-only and uploads nothing"
						: strerror(-flush->result);
	log_error("cannot flush '%s' to its bucket: %s; it is still mounted", flush->mountpoint,
		  why);
	yajl_tree_free(stats);
}

static int flush_opened(struct flush *flush)
{
	pthread_t thread;

	int r = -pthread_create(&thread, NULL, run_flush, flush);
	if (r < 0) {
		log_error("cannot flush '%s': %s", flush->mountpoint, strerror(-r));
		return EXIT_CODE_FAILED;
	}
	while (!atomic_load(&flush->done)) {
		show(flush);
		clock_sleep_ms(POLL_MS);
	}
	(void)pthread_join(thread, NULL);
	progress_end();
	if (flush->result < 0)
		log_failure(flush);
	else
		log_info("all of '%s' is in its bucket", flush->mountpoint);
	return flush->result < 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

int flush_mount(const char *mountpoint, enum flush_mode mode)
{
	struct flush flush = {.mountpoint = mountpoint, .mode = mode};
	CLEANUP(fd_close) int top = views_open(mountpoint, NULL);
	CLEANUP(fd_close) int fd = top < 0 ? -1 : openat(top, ".ctl/flush", O_WRONLY | O_CLOEXEC);
	int r = top < 0 ? top : fd < 0 ? -errno : 0;

	if (top >= 0 && r == -ENOENT) {
		log_error("cannot flush '%s': its store has no bucket to flush to", mountpoint);
		return EXIT_CODE_USAGE;
	}
	if (r < 0) {
		log_error(
			"cannot flush '%s': %s", mountpoint,
			r == -EROFS
				? "the mount is read-only and uploads nothing. For a replica, run this on the bucket's owner; in a cluster, "
				  "run this on the leader"
				: strerror(-r));
		return EXIT_CODE_FAILED;
	}
	flush.top = top;
	flush.fd = fd;
	return flush_opened(&flush);
}

/* Sets RET to the number at PATH in stats.json, or to 0 if there is none. False if it is unreadable. */
static bool read_number(const char *mountpoint, const char **path, uint64_t *ret)
{
	CLEANUP(fd_close) int top = views_open(mountpoint, NULL);
	yajl_val stats = top < 0 ? NULL : read_stats(&(struct flush){.top = top});

	if (!stats)
		return false;
	yajl_val number = yajl_tree_get(stats, path, yajl_t_number);
	*ret = YAJL_IS_INTEGER(number) ? (uint64_t)YAJL_GET_INTEGER(number) : 0;
	yajl_tree_free(stats);
	return true;
}

uint64_t flush_volatile_names(const char *mountpoint)
{
	uint64_t count = 0;

	return read_number(mountpoint, (const char *[]){"volatile_names", NULL}, &count) ? count
											 : 0;
}

bool flush_backlog(const char *mountpoint, uint64_t *ret_bytes)
{
	return read_number(mountpoint, (const char *[]){"cloud", "bytes_behind", NULL}, ret_bytes);
}
