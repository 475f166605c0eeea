/* A write to .ctl/gc runs the collection, and a second thread reads its progress. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/file.h>

#include "admin/target/legacy/legacy.h"
#include "admin/target/mount.h"
#include "base/fd.h"
#include "base/io.h"
#include "base/thread/periodic.h"
#include "fs/collect/report.h"

constexpr int POLL_MS = 50;
constexpr int REPORT_SIZE_MAX = 64 << 10;

static const char control[] = ".ctl/gc";

struct watch {
	int top; /* the directory that holds .ctl/ */
	const struct call *call;
};

static int read_report(int top, struct collect_report *ret)
{
	CLEANUP(buf_done) struct buf text = {.max = REPORT_SIZE_MAX};

	int r = io_read_file(top, control, &text);
	if (r == 0)
		r = buf_append(&text, "", 1);
	return r < 0 ? r : collect_report_parse((const char *)text.data, ret);
}

static uint64_t poll_report(void *arg)
{
	const struct watch *watch = arg;
	struct collect_report report = {};
	const struct collect_progress *now = &report.progress;

	if (read_report(watch->top, &report) == 0)
		watch->call->progress(watch->call->arg,
				      &(struct call_progress){now->phase, now->done, now->total});
	return POLL_MS;
}

static int explain(struct target *target, int r, struct call *call)
{
	if (r == -EWOULDBLOCK || r == -EBUSY)
		return reterr_set(call->err, r, "another collection is running");
	return legacy_explain(target, r, call);
}

static int write_command(int fd, const struct collect_options *options)
{
	char text[COLLECT_COMMAND_SIZE];
	const char *command = collect_command(options, text);

	return fd_write(fd, command, strlen(command));
}

int legacy_gc(struct target *target, struct call *call)
{
	struct call_gc *params = call->params;
	struct collect_options options = call_gc_options(params->flags);
	struct watch watch = {target_mount_of(target)->top, call};
	struct collect_report report = {};
	struct periodic *poller = nullptr;
	CLEANUP(fd_close) int fd = openat(watch.top, control, O_WRONLY | O_CLOEXEC);

	/* The lock keeps a second command from replacing the report before it is read. */
	if (fd < 0 || flock(fd, LOCK_EX | LOCK_NB) < 0)
		return explain(target, -errno, call);
	if (call->progress) /* without the thread, only the progress is missing */
		(void)periodic_start("progress", poll_report, &watch, 0, &poller);
	int r = write_command(fd, &options);
	if (r == -EINVAL && options.dry_run && options.force) { /* up to 0.6.0, it takes only one */
		options.force = false;
		r = write_command(fd, &options);
	}
	periodic_stop(&poller);
	const int reported = read_report(watch.top, &report);
	(void)flock(fd, LOCK_UN); /* in a cluster, the release after a close is asynchronous */
	if (r == -EINVAL && (options.all || options.compact))
		return target_call_unknown(call->err);
	if (r < 0 && report.error[0])
		return reterr_set(call->err, r, "%s", report.error);
	if (r < 0 || reported < 0)
		return explain(target, r < 0 ? r : reported, call);
	params->result = report.result;
	return 0;
}
