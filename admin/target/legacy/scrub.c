/* The ioctls of fs/scrub/ioctl.h. */
#include <errno.h>
#include <fcntl.h>

#include "admin/target/legacy/legacy.h"
#include "admin/target/mount.h"
#include "base/fd.h"
#include "base/thread/periodic.h"
#include "fs/scrub/ioctl.h"

constexpr int POLL_MS = 100;

/* -ENOSYS: the daemon is older still, or belongs to another user. */
[[nodiscard]] static int call_daemon(struct target *target, unsigned long command, void *argument)
{
	CLEANUP(fd_close) int fd = openat(target_mount_of(target)->top, ".", O_RDONLY | O_CLOEXEC);

	if (fd >= 0 && ioctl(fd, command, argument) == 0)
		return 0;
	return errno == ENOTTY || errno == EACCES ? -ENOSYS : -errno;
}

int legacy_scrub_step(struct target *target, struct call *call)
{
	return call_daemon(target, SCRUB_STEP, call->params);
}

struct watch {
	struct target *target;
	struct uuid id;
	const struct call *call;
};

static void deliver(const struct call *call, struct scrub_bucket *check)
{
	target_call_deliver(call, check->findings, sizeof(check->findings));
	if (call->progress)
		call->progress(call->arg,
			       &(struct call_progress){.done = check->done, .total = check->total});
}

static uint64_t poll_daemon(void *arg)
{
	const struct watch *watch = arg;
	struct scrub_bucket check = {.id = watch->id};

	if (call_daemon(watch->target, SCRUB_BUCKET_POLL, &check) == 0)
		deliver(watch->call, &check);
	return POLL_MS;
}

int legacy_scrub_bucket(struct target *target, struct call *call)
{
	struct call_bucket *params = call->params;
	struct watch watch = {.target = target, .call = call};
	struct periodic *poller = nullptr;

	int r = uuid_random(&watch.id);
	struct scrub_bucket check = {.id = watch.id, .deep = params->deep != 0};
	if (r == 0)
		r = periodic_start("progress", poll_daemon, &watch, POLL_MS, &poller);
	if (r == 0)
		r = call_daemon(target, SCRUB_BUCKET_RUN, &check);
	periodic_stop(&poller);
	if (r < 0)
		return r;
	call->ran = true;
	deliver(call, &check);
	params->counts = check.counts;
	check.why.text[sizeof(check.why.text) - 1] = '\0';
	return check.result < 0 ? reterr_set(call->err, check.result, "%s", check.why.text) : 0;
}
