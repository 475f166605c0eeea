/* The calls of `protofs scrub`, and what replaces them for a user who may not make them. */
#include "admin/target/scrub.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>
#include <unistd.h>

#include "admin/target/call.h"
#include "admin/target/mount.h"
#include "engine/damage.h"

constexpr int COMMAND_SIZE = 128;

static const char control[] = ".ctl/scrub";

/* Whether CALL has failed with R because the mount is another user's, or its daemon is too old. */
static bool is_unavailable(const struct call *call, int r)
{
	return !call->ran && (r == -EACCES || r == -ENOSYS);
}

int target_scrub_check_access(struct target *target, struct reterr *err)
{
	if (!target->ops->mounted ||
	    faccessat(target_mount_of(target)->top, ".ctl/lost", R_OK, AT_EACCESS) == 0 ||
	    errno != EACCES)
		return 0;
	return target_call_refused(target, -EACCES, &(struct call){CALL_SCRUB_STEP, .err = err});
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

/* Needs only the permission to read the segment. */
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
	(void)target_mount_command(target, control,
				   command); /* only another read shows the result */
	step->found.corrupt = count_unreadable(target, step, ENGINE_PAGE_SIZE);
	step->found.repaired = before - MIN(before, step->found.corrupt);
}

int target_scrub_step(struct target *target, struct scrub_step *step)
{
	struct call call = {CALL_SCRUB_STEP, .params = step};

	const int r = target_call(target, &call);
	if (is_unavailable(&call, r))
		step_by_reading(target, step);
	step->why.text[sizeof(step->why.text) - 1] = '\0';
	return is_unavailable(&call, r) ? 0 : r;
}

struct observer {
	check_found_fn *found;
	check_progress_fn *progress;
	void *arg;
};

static void on_found(void *arg, const struct reterr *finding, bool fixed)
{
	const struct observer *observer = arg;

	observer->found(observer->arg, finding, fixed);
}

static void on_progress(void *arg, const struct call_progress *progress)
{
	const struct observer *observer = arg;

	(void)observer->progress(observer->arg, progress->done, progress->total);
}

int target_scrub_bucket(struct target *target, bool deep, check_found_fn *found,
			check_progress_fn *progress, void *arg, struct cloud_check_result *ret,
			struct reterr *err)
{
	struct observer observer = {found, progress, arg};
	struct call_bucket params = {.deep = deep};
	struct reterr why;
	struct call call = {CALL_SCRUB_BUCKET,       .params = &params, .err = &why,
			    .progress = on_progress, .found = on_found, .arg = &observer};

	const int r = target_call(target, &call);
	if (r == -ENOTTY || is_unavailable(&call, r))
		return -ENOTTY;
	*ret = params.counts;
	if (r < 0)
		*err = why;
	return r;
}

int target_scrub_record(struct target *target, uint64_t verified, uint64_t repaired,
			struct reterr *err)
{
	struct call_scrubbed params = {verified, repaired};

	const int r = target_call(target,
				  &(struct call){CALL_SCRUB_RECORD, .params = &params, .err = err});
	return r == -EROFS || r == -ENOENT || r == -EACCES || r == -ENOSYS ? 0 : r;
}
