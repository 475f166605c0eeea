/* Writes to .ctl/flush in a thread, while the main thread polls stats.json for the progress bar. */
#include "admin/target/flush.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "base/io.h"
#include "process/exit_code.h"
#include "process/log.h"
#include "process/progress.h"
#include "process/views.h"

constexpr int POLL_MS = 100;
constexpr int RETRY_MS = 1000; /* for the daemon to begin the retry that a flush causes */

struct flush {
	const char *mountpoint;
	enum flush_mode mode;
	int top;          /* the directory that holds .ctl/ */
	int fd;           /* .ctl/flush */
	atomic_bool done; /* the write has returned */
	int result;       /* what it returned; valid once `done` */
	struct buf cause; /* .ctl/last-error after a failure; likewise */
	bool warned;      /* of a stalled upload */
	bool started;     /* progress is shown */
	uint64_t start_ms;
	uint64_t total; /* the largest backlog seen, in bytes */
};

/* Flushes twice: the second pass covers writes and garbage collection during a long first one. */
static void *run_flush(void *arg)
{
	struct flush *flush = arg;
	ssize_t n = write(flush->fd, "1", 1);
	if (n > 0 && flush->mode == FLUSH_FOR_UNMOUNT)
		(void)!write(flush->fd, "checkpoint", strlen("checkpoint"));
	if (n > 0)
		n = write(flush->fd, "last", strlen("last"));
	flush->result = n > 0 ? 0 : -errno;
	if (n <= 0) /* only this thread can read it */
		(void)io_read_file(flush->top, ".ctl/last-error", &flush->cause);
	atomic_store(&flush->done, true);
	return nullptr;
}

/* Parses stats.json; the caller frees the tree. nullptr on any error. */
static yajl_val read_stats(int top)
{
	yajl_val stats;

	return top < 0 || views_read_stats(top, &stats) < 0 ? nullptr : stats;
}

static bool is_follower(yajl_val stats)
{
	return json_has_text(json_get(stats, "cluster"), "role", "follower");
}

static bool awaits_retry(yajl_val cloud)
{
	yajl_val seconds = json_get(cloud, "retry_seconds");

	return YAJL_IS_DOUBLE(seconds) && YAJL_GET_DOUBLE(seconds) > 0;
}

bool flush_is_stalled(yajl_val cloud)
{
	return json_has_text(cloud, "state", "waiting") ||
	       json_has_text(cloud, "state", "paused") || json_has_text(cloud, "state", "failed");
}

static void show(struct flush *flush)
{
	CLEANUP(json_free) yajl_val stats = read_stats(flush->top);
	yajl_val cloud = is_follower(stats) ? json_get(json_get(stats, "cluster"), "upload")
					    : json_get(stats, "cloud");
	const char *state = json_get_text(cloud, "state");
	const char *why = json_get_text(json_get(cloud, "error"), "text");

	if (json_get(cloud, "bytes_behind")) {
		const uint64_t bytes = json_get_uint(cloud, "bytes_behind");
		if (!flush->started)
			progress_begin("uploading", flush->total = bytes);
		flush->started = true;
		if (bytes > flush->total)
			progress_total(flush->total = bytes);
		progress_at(flush->total - bytes);
	}
	/* Until that retry has failed, the error may be out of date. */
	const bool current = clock_now_ms() - flush->start_ms >= RETRY_MS &&
			     (strcmp(state, "paused") != 0 || awaits_retry(cloud));
	if (flush_is_stalled(cloud) && current && *why && !flush->warned) {
		log_warning("'%s': the upload is stalled: %s; waiting (if you interrupt this, the "
			    "next mount uploads the rest)",
			    flush->mountpoint, why);
		flush->warned = true;
	}
}

/* The text of the line "ERRNO TEXT" in CAUSE, or "". */
static const char *text_of(struct buf *cause)
{
	if (cause->size == 0)
		return "";
	cause->data[cause->size - 1] = '\0';
	const char *blank = strchr((const char *)cause->data, ' ');
	return blank ? blank + 1 : "";
}

/* Logs the cause of a failed flush, as stats.json reports it. That of a follower is its leader's. */
static void log_failure(struct flush *flush)
{
	CLEANUP(json_free) yajl_val stats = read_stats(flush->top);
	const char *why = json_get_text(json_get(json_get(stats, "cloud"), "error"), "text");
	const char *reason = json_get_text(stats, "read_only_reason");

	if (is_follower(stats)) {
		why = text_of(&flush->cause);
		reason = strerror(-flush->result);
	}
	if (!*why)
		why = *reason                   ? reason
		      : flush->result == -EROFS ? "the mount is read-only and uploads nothing"
						: strerror(-flush->result);
	log_error("cannot flush '%s' to its bucket: %s; it is still mounted", flush->mountpoint,
		  why);
}

static int flush_opened(struct flush *flush)
{
	pthread_t thread;

	int r = -pthread_create(&thread, nullptr, run_flush, flush);
	if (r < 0) {
		log_error("cannot flush '%s': %s", flush->mountpoint, strerror(-r));
		return EXIT_CODE_FAILED;
	}
	while (!atomic_load(&flush->done)) {
		show(flush);
		clock_sleep_ms(POLL_MS);
	}
	(void)pthread_join(thread, nullptr);
	progress_end();
	if (flush->result < 0)
		log_failure(flush);
	else
		log_info("all of '%s' is in its bucket", flush->mountpoint);
	buf_done(&flush->cause);
	return flush->result < 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}

int flush_mount(const char *mountpoint, enum flush_mode mode)
{
	struct flush flush = {.mountpoint = mountpoint,
			      .mode = mode,
			      .cause.max = 2 * RETERR_TEXT_SIZE,
			      .start_ms = clock_now_ms()};
	CLEANUP(fd_close) int top = views_open(mountpoint, nullptr);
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
				? "this mount uploads nothing. For a replica, run this on the bucket's owner; in a cluster "
				  "of an older version, run this on the leader"
				: strerror(-r));
		return EXIT_CODE_FAILED;
	}
	flush.top = top;
	flush.fd = fd;
	return flush_opened(&flush);
}
