/* Asks the daemon to scrub, or runs the same code on an unmounted store. */
#include "admin/target/scrub.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/target/mount.h"
#include "base/fd.h"
#include "base/thread/periodic.h"
#include "engine/damage.h"
#include "fs/scrub/record.h"
#include "fs/scrub/scrubber.h"
#include "store/locate/locate.h"
#include "store/remote/cloud.h"
#include "store/store.h"

enum { COMMAND_SIZE = 128, POLL_MS = 100 };

static const char control[] = ".ctl/scrub";

MUST_CHECK static int call_daemon(struct target *target, unsigned long command, void *call)
{
	CLEANUP(fd_close) int fd = openat(target_mount_of(target)->top, ".", O_RDONLY | O_CLOEXEC);

	if (fd >= 0 && ioctl(fd, command, call) == 0)
		return 0;
	return errno == ENOSYS || errno == EACCES ? -ENOTTY : -errno;
}

/* Returns the bytes of the pieces of SIZE that cannot be read. The daemon verifies what it reads. */
static uint64_t count_unreadable(struct target *target, struct scrub_step *step, uint64_t size)
{
	uint64_t bytes = 0;
	size_t got;

	for (uint64_t at = step->range.from; at < step->range.to; at += size) {
		const size_t length = (size_t)MIN(size, step->range.to - at);
		if (target->ops->read(target, &step->range.segment, target_mount_of(target)->chunk,
				      length, at, true, &got, &step->why) < 0)
			bytes += length;
	}
	return bytes;
}

/* For a daemon that has no SCRUB_STEP. */
static void step_by_reading(struct target *target, struct scrub_step *step)
{
	char command[COMMAND_SIZE], uuid[UUID_TEXT_LENGTH + 1];
	struct segment_range *range = &step->range;
	const uint64_t end = range->to;

	range->to = MIN(range->to, range->from + TARGET_MOUNT_CHUNK_SIZE);
	if (count_unreadable(target, step, TARGET_MOUNT_CHUNK_SIZE) == 0)
		return;
	if (step->why.code == -ENOENT)
		step->result = -ENOENT;
	else if (!step->remote) /* the bucket has failed before */
		range->to = end;
	else if (cloud_is_unreachable(target->path, &step->why))
		step->result = -EIO;
	if (step->result < 0 || !step->remote)
		return;
	const uint64_t before = count_unreadable(target, step, ENGINE_PAGE_SIZE);
	(void)snprintf(command, sizeof(command), "repair %s %" PRIu64 " %" PRIu64,
		       uuid_format(&range->segment, uuid), range->from, range->to);
	(void)!target_mount_command(target, control,
				    command); /* only another read shows the result */
	step->found.corrupt = count_unreadable(target, step, ENGINE_PAGE_SIZE);
	step->found.repaired = before - MIN(before, step->found.corrupt);
}

int target_scrub_step(struct target *target, struct scrub_step *step)
{
	const int r = target->ops->mounted ? call_daemon(target, SCRUB_STEP, step) : 0;

	if (!target->ops->mounted)
		scrub_step(target_direct_store(target)->engine, step);
	else if (r == -ENOTTY)
		step_by_reading(target, step);
	step->why.text[sizeof(step->why.text) - 1] = '\0';
	return r == -ENOTTY ? 0 : r;
}

struct relay {
	struct target *target;
	struct uuid id;
	check_found_fn *found;
	check_progress_fn *progress;
	void *arg;
};

static void deliver(const struct relay *relay, struct scrub_bucket *call)
{
	struct reterr finding;

	call->findings[sizeof(call->findings) - 1] = '\0';
	for (char *rest = call->findings; rest && *rest;) {
		(void)reterr_set(&finding, -EBADMSG, "%s", strsep(&rest, "\n"));
		relay->found(relay->arg, &finding, false);
	}
	(void)relay->progress(relay->arg, call->done, call->total);
}

static uint64_t poll_daemon(void *arg)
{
	const struct relay *relay = arg;
	struct scrub_bucket call = {.id = relay->id};

	if (call_daemon(relay->target, SCRUB_BUCKET_POLL, &call) == 0)
		deliver(relay, &call);
	return POLL_MS;
}

int target_scrub_bucket(struct target *target, bool deep, check_found_fn *found,
			check_progress_fn *progress, void *arg, struct cloud_check_result *ret,
			struct reterr *err)
{
	struct relay relay = {.target = target, .found = found, .progress = progress, .arg = arg};
	struct periodic *poller = NULL;

	if (!target->ops->mounted) {
		struct store_cloud *cloud = target_direct_store(target)->cloud;
		return cloud ? store_cloud_fs(cloud)->check(cloud, deep, found, progress, arg, ret,
							    err)
			     : -ENOTTY;
	}
	int r = uuid_random(&relay.id);
	struct scrub_bucket call = {.id = relay.id, .deep = deep};
	if (r == 0)
		r = periodic_start("progress", poll_daemon, &relay, POLL_MS, &poller);
	if (r == 0)
		r = call_daemon(target, SCRUB_BUCKET_RUN, &call);
	periodic_stop(&poller);
	if (r < 0)
		return r;
	deliver(&relay, &call);
	*ret = call.counts;
	return call.result < 0 ? reterr_set(err, call.result, "%.*s", (int)sizeof(call.why.text),
					    call.why.text)
			       : 0;
}

/* The store's shared lock excludes writers, and a lock on its directory excludes other scrubs. */
MUST_CHECK static int record_direct(struct engine *e, const char *store, uint64_t verified,
				    uint64_t repaired, struct reterr *err)
{
	CLEANUP(fd_close) int fd = open(store, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	struct scrub_record record;
	struct stat st;

	if (fd < 0 || fstat(fd, &st) < 0 || flock(fd, LOCK_EX | LOCK_NB) < 0)
		return reterr_set(err, -errno, "%s", strerror(errno));
	if (st.st_uid != geteuid())
		return 0; /* the owner could not read the new files */
	scrub_record_load(store, &record);
	scrub_record_command(&record, e, verified, repaired);
	int r = engine_damage_keep(e, err);
	return r < 0 ? r : scrub_record_save(store, &record, err);
}

int target_scrub_record(struct target *target, uint64_t verified, uint64_t repaired,
			struct reterr *err)
{
	char command[COMMAND_SIZE];
	int r;

	if (target->ops->mounted) {
		(void)snprintf(command, sizeof(command), "done %" PRIu64 " %" PRIu64, verified,
			       repaired);
		r = target_mount_command(target, control, command);
		if (r < 0)
			r = target_mount_failed(target_mount_of(target), r, control, err);
	} else {
		r = record_direct(target_direct_store(target)->engine,
				  target_direct_store(target)->path, verified, repaired, err);
	}
	return r == -EROFS || r == -ENOENT || r == -EACCES ? 0 : r;
}
