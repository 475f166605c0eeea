/* The command's end of fs/call/wire.h. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "admin/target/call.h"
#include "admin/target/mount.h"
#include "base/clock.h"
#include "base/fd.h"
#include "base/thread/periodic.h"
#include "fs/call/inspect.h"
#include "fs/call/wire.h"
#include "process/views.h"

constexpr int POLL_MS = 50;
constexpr int TRIES_MAX = 5;
constexpr int RETRY_MS = 100;

struct exchange {
	int fd;
	struct call *call;
	bool has_findings; /* a repeated call would report them twice */
};

int target_call_refused(struct target *target, int r, struct call *call)
{
	if (r == -EROFS)
		return reterr_set(
			call->err, r,
			"the mount is read-only: run the command on the filesystem's owner, which in a cluster is the leader");
	if (r == -EACCES)
		return reterr_set(call->err, r,
				  "%s: run the command as the mount's owner or as root",
				  strerror(-r));
	if (r == -ENOTTY)
		return reterr_set(
			call->err, -EPERM,
			"a sandbox passes no ioctls on to its daemon: run the command outside it");
	if (r == -ENOTCONN || r == -ECONNABORTED)
		return reterr_set(
			call->err, r,
			"its daemon has ended, and the outcome is unknown: mount the store again, and check it before you retry");
	return target_mount_failed(target_mount_of(target), r, call_row(call->id)->name, call->err);
}

/* Passes the lines of TEXT, which has SIZE bytes, to CALL as findings. */
static void deliver(const struct call *call, char *text, size_t size)
{
	struct reterr finding;

	text[size - 1] = '\0';
	while (call->found && text && *text) {
		(void)reterr_set(&finding, -EBADMSG, "%s", strsep(&text, "\n"));
		call->found(call->arg, &finding, false);
	}
}

[[nodiscard]] static int send_frame(int fd, struct call_frame *frame)
{
	return ioctl(fd, CALL_FRAME, frame) < 0 ? -errno : 0;
}

[[nodiscard]] static int feed(int fd, const char *input)
{
	int r = 0;

	while (r == 0 && input && *input) {
		struct call_frame frame = {.verb = CALL_FEED};
		const size_t size = strnlen(input, sizeof(frame.text));
		memcpy(frame.text, input, size);
		input += size;
		r = send_frame(fd, &frame);
	}
	return r;
}

[[nodiscard]] static int poll_once(struct exchange *exchange, struct call_frame *ret)
{
	const struct call *call = exchange->call;

	*ret = (struct call_frame){.verb = CALL_POLL};
	const int r = send_frame(exchange->fd, ret);
	if (r < 0)
		return r;
	exchange->has_findings |= ret->text[0] != '\0';
	deliver(call, ret->text, sizeof(ret->text));
	if (call->progress)
		call->progress(call->arg, &ret->progress);
	return 0;
}

static uint64_t keep_polling(void *arg)
{
	struct call_frame frame;

	(void)poll_once(arg, &frame); /* the last poll reports a failure */
	return POLL_MS;
}

/* Returns the result of CALL_RUN itself, which may be that of an interruption. */
[[nodiscard]] static int run(struct exchange *exchange)
{
	const struct call *call = exchange->call;
	const struct call_row *row = call_row(call->id);
	struct call_frame frame = {.verb = CALL_RUN};
	struct periodic *poller = nullptr;

	(void)snprintf(frame.name, sizeof(frame.name), "%s", row->name);
	if (row->params_size > 0)
		memcpy(frame.params, call->params, row->params_size);
	int r = feed(exchange->fd, call->input);
	if (r == 0 && (call->progress || call->found))
		r = periodic_start("progress", keep_polling, exchange, POLL_MS, &poller);
	if (r == 0)
		r = send_frame(exchange->fd, &frame);
	periodic_stop(&poller);
	return r;
}

[[nodiscard]] static int read_output(int fd, struct buf *out, uint8_t *chunk)
{
	size_t got = TARGET_MOUNT_CHUNK_SIZE;
	int r = 0;

	for (uint64_t at = 0; r == 0 && got == TARGET_MOUNT_CHUNK_SIZE; at += got) {
		r = fd_read_at(fd, chunk, TARGET_MOUNT_CHUNK_SIZE, at, &got);
		if (r == 0)
			r = buf_append(out, chunk, got);
	}
	return r;
}

/* The file is stale after a role change. */
static int mount_error(int r)
{
	return r == -ESTALE ? -ECANCELED : r;
}

/* Sets the call's error only if the daemon has sent one. */
[[nodiscard]] static int converse(struct mounted *mounted, struct exchange *exchange)
{
	struct call *call = exchange->call;
	struct call_frame last;

	const int sent = run(exchange), polled = poll_once(exchange, &last);
	if (polled < 0 || (sent < 0 && last.result == 0))
		return mount_error(sent < 0 ? sent : polled);
	if (last.result == -ECANCELED)
		return -ECANCELED;
	if (last.result == -ENOSYS)
		return views_fail_older(call->err);
	const int r = last.result == 0 && call->output
			      ? read_output(exchange->fd, call->output, mounted->chunk)
			      : 0;
	if (r < 0)
		return mount_error(r);
	call->ran = last.ran;
	if (call_row(call->id)->params_size > 0)
		memcpy(call->params, last.params, call_row(call->id)->params_size);
	last.error[sizeof(last.error) - 1] = '\0';
	return last.error[0] ? reterr_set(call->err, (int)last.result, "%s", last.error)
			     : (int)last.result;
}

[[nodiscard]] static int call_once(struct target *target, struct exchange *exchange)
{
	struct call *call = exchange->call;
	const int mode = call_row(call->id)->permission >= CALL_IF_WRITABLE ? O_RDWR : O_RDONLY;
	CLEANUP(fd_close)
	int fd = openat(target_mount_of(target)->top, ".ctl/call", mode | O_CLOEXEC);

	int r = fd < 0 ? -errno : 0;
	exchange->fd = fd;
	if (r == 0)
		r = converse(target_mount_of(target), exchange);
	if (fd < 0 && r == -ENOENT)
		return views_fail_older(call->err);
	return r < 0 && !call->ran && !call->err->code ? target_call_refused(target, r, call) : r;
}

/* ---- Queries --------------------------------------------------------------------------------- */

static bool is_of_segment(const struct call *call)
{
	const enum call_permission permission = call_row(call->id)->permission;

	return permission == CALL_IF_READS_SEGMENT || permission == CALL_IF_READS_ATOMS;
}

/* Opens what the row of CALL names. A directory is opened as ".", so the user must be able to search it too. */
[[nodiscard]] static int open_view(struct mounted *mounted, const struct call *call)
{
	static const struct {
		const char *view, *suffix;
	} paths[] = {
		[CALL_IF_READS_WAL] = {"wal", "."},
		[CALL_IF_READS_SEGMENT] = {"wal", ""},
		[CALL_IF_READS_ATOMS] = {"atoms", "/."},
		[CALL_IF_READS_ROOTS] = {"roots", "."},
	};
	const enum call_permission permission = call_row(call->id)->permission;
	const char *view = paths[permission].view;
	char path[TARGET_MOUNT_NAME_SIZE], uuid[UUID_TEXT_LENGTH + 1];

	if (view)
		(void)snprintf(path, sizeof(path), "%s/%s%s", view,
			       is_of_segment(call) ? uuid_format(call->params, uuid) : "",
			       paths[permission].suffix);
	const int fd =
		openat(mounted->top, view ? path : mounted->mountpoint, O_RDONLY | O_CLOEXEC);
	if (fd >= 0)
		return fd;
	if (errno == ENOENT && is_of_segment(call))
		return call_no_segment(call->params, call->err);
	return target_mount_failed(mounted, -errno, view ? view : "the top directory", call->err);
}

[[nodiscard]] static int query_once(struct target *target, struct call *call)
{
	const struct call_row *row = call_row(call->id);
	CLEANUP(fd_close) int fd = open_view(target_mount_of(target), call);
	struct call_query query = {};

	if (fd < 0)
		return fd;
	(void)snprintf(query.name, sizeof(query.name), "%s", row->name);
	memcpy(query.params, call->params, row->params_size);
	if (ioctl(fd, CALL_QUERY, &query) < 0)
		return target_call_refused(target, mount_error(-errno), call);
	if (query.result == -ENOSYS)
		return views_fail_older(call->err);
	if (query.result == -EBADF && is_of_segment(call)) /* it was removed since the open */
		return call_no_segment(call->params, call->err);
	call->ran = true;
	query.error[sizeof(query.error) - 1] = '\0';
	if (query.result < 0)
		return query.error[0] ? reterr_set(call->err, (int)query.result, "%s", query.error)
				      : (int)query.result;
	memcpy(call->params, query.params, row->params_size);
	return query.size > 0 && call->output ? buf_append(call->output, query.output,
							   MIN(query.size, sizeof(query.output)))
					      : 0;
}

int target_mount_call(struct target *target, struct call *call)
{
	const size_t output_size = call->output ? call->output->size : 0;
	struct exchange exchange = {.call = call};

	for (int tries = 1;; tries++) {
		const int r = call_row(call->id)->permission < CALL_BY_OWNER
				      ? query_once(target, call)
				      : call_once(target, &exchange);
		if (r != -ECANCELED || call_row(call->id)->interrupt != CALL_REPEATABLE ||
		    exchange.has_findings || tries == TRIES_MAX)
			return r;
		*call->err = (struct reterr){};
		if (call->output)
			call->output->size = output_size;
		clock_sleep_ms(RETRY_MS);
	}
}
