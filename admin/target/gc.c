/* The collection blocks the main thread, so a second thread draws its progress bar. */
#include "admin/target/gc.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>

#include "admin/target/mount.h"
#include "base/fd.h"
#include "base/io.h"
#include "base/thread/periodic.h"
#include "fs/collect/report.h"
#include "process/progress.h"

enum { POLL_MS = 50, REPORT_SIZE_MAX = 64 << 10 };

static const char control[] = ".ctl/gc";

struct bar {
	const struct collection *run; /* in this process, or NULL */
	int top;                      /* otherwise the directory that holds .ctl/ */
	uint64_t phase;               /* that is shown */
	struct periodic *worker;
};

static int read_report(int top, struct collect_report *ret)
{
	CLEANUP(buf_done) struct buf text = {.max = REPORT_SIZE_MAX};

	int r = io_read_file(top, control, &text);
	if (r == 0)
		r = buf_append(&text, "", 1);
	return r < 0 ? r : collect_report_parse((const char *)text.data, ret);
}

static uint64_t draw(void *arg)
{
	static const char *const titles[COLLECT_PHASES] = {
		[COLLECT_MARKING] = "marking atoms",
		[COLLECT_REMOVING] = "freeing atoms",
		[COLLECT_FILES] = "compacting files",
	};
	struct bar *bar = arg;
	struct collect_report report = {0};

	if (bar->run)
		report.progress = collect_progress(bar->run);
	else if (read_report(bar->top, &report) < 0)
		return POLL_MS;
	if (report.progress.done == 0 && report.progress.total == 0)
		return POLL_MS;
	if (report.progress.phase != bar->phase) {
		bar->phase = report.progress.phase;
		progress_end();
		progress_begin(titles[bar->phase], report.progress.total);
	}
	progress_total(report.progress.total);
	progress_at(report.progress.done);
	return POLL_MS;
}

/* If the thread cannot be created, there is no bar. */
static void bar_start(struct bar *bar)
{
	bar->phase = COLLECT_PHASES;
	(void)!periodic_start("progress", draw, bar, 0, &bar->worker);
}

static void bar_stop(struct bar *bar)
{
	periodic_stop(&bar->worker);
	progress_end();
}

int target_gc_direct(struct collection *run, struct reterr *err)
{
	struct bar bar = {.run = run};

	bar_start(&bar);
	int r = collect_run(run, err);
	bar_stop(&bar);
	return r;
}

static int explain(struct mounted *mounted, int r, struct reterr *err)
{
	if (r == -ENOENT)
		return reterr_set(err, r, "its daemon is an older version: mount it again");
	if (r == -EROFS)
		return reterr_set(
			err, r,
			"the mount is read-only. For a replica, run this on the bucket's owner; in a cluster, run this on the leader");
	if (r == -EWOULDBLOCK || r == -EBUSY)
		return reterr_set(err, r, "another collection is running");
	return target_mount_failed(mounted, r, control, err);
}

int target_gc_mounted(struct target *target, const struct collect_options *options,
		      struct collect_result *ret, struct reterr *err)
{
	struct mounted *mounted = target_mount_of(target);
	char text[COLLECT_COMMAND_SIZE];
	const char *command = collect_command(options, text);
	struct bar bar = {.top = mounted->top};
	struct collect_report report = {0};
	CLEANUP(fd_close) int fd = openat(mounted->top, control, O_WRONLY | O_CLOEXEC);

	/* The lock keeps a second command from replacing the report before it is read. */
	if (fd < 0 || flock(fd, LOCK_EX | LOCK_NB) < 0)
		return explain(mounted, -errno, err);
	bar_start(&bar);
	int r = fd_write(fd, command, strlen(command));
	if (r == -EINVAL && options->dry_run &&
	    options->force) { /* up to 0.6.0, it takes only one */
		struct collect_options unforced = *options;
		unforced.force = false;
		command = collect_command(&unforced, text);
		r = fd_write(fd, command, strlen(command));
	}
	bar_stop(&bar);
	const int reported = read_report(mounted->top, &report);
	(void)flock(fd, LOCK_UN); /* in a cluster, the release after a close is asynchronous */
	if (r == -EINVAL && (options->all || options->compact)) /* it does not know the command */
		return explain(mounted, -ENOENT, err);
	if (r < 0 && report.error[0])
		return reterr_set(err, r, "%s", report.error);
	if (r < 0 || reported < 0)
		return explain(mounted, r < 0 ? r : reported, err);
	*ret = report.result;
	return 0;
}
