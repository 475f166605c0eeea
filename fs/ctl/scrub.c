/* Connects the scrubber to a mount, and passes the requests of older commands to their calls. */
#include "fs/ctl/scrub.h"

#include <errno.h>
#include <string.h>

#include "base/text/decimal.h"
#include "engine/damage.h"
#include "fs/core/request_call.h"
#include "fs/core/run_host.h"
#include "fs/ctl/call.h"

static void report(void *arg, const struct reterr *event)
{
	fs_report(arg, event);
}

int ctl_scrub_start(struct fs *fs, struct scrubber **ret)
{
	const struct fs_options *mount = fs_options(fs);
	const bool follower = mount->role == FS_ROLE_FOLLOWER;
	const bool writes = follower || (!mount->read_only && mount->role != FS_ROLE_DISK_FULL);
	const struct scrubber_options options = {
		.engine = fs_engine(fs),
		.store = mount->store && mount->store[0] == '/' ? mount->store
								: nullptr, /* or mem: */
		.properties = writes ? mount->properties : nullptr,
		.cloud = follower ? nullptr : mount->cloud,
		.has_copies = mount->cloud || mount->cluster,
		.member = mount->cluster != nullptr,
		.report = report,
		.arg = fs,
	};

	return scrubber_new(&options, ret);
}

/* Parses " FIRST SECOND". */
static bool parse_pair(const char *text, uint64_t *ret_first, uint64_t *ret_second)
{
	const char *at = text + 1;

	return *text == ' ' && decimal_take(&at, ret_first) == 0 && *at == ' ' &&
	       decimal_parse(at + 1, ret_second) == 0;
}

/* The range is bounded, because an unmount waits for this worker. */
[[nodiscard]] static int repair(struct fs_request *request, const char *text)
{
	char name[UUID_TEXT_LENGTH + 1] = "";
	struct engine_scrubbed found = {};
	struct segment_range range;

	memcpy(name, text, strnlen(text, UUID_TEXT_LENGTH));
	if (uuid_parse(name, &range.segment) < 0 ||
	    !parse_pair(text + strlen(name), &range.from, &range.to) || range.from > range.to ||
	    range.to - range.from > ENGINE_SUM_SIZE)
		return -EINVAL;
	struct engine_segment *segment =
		engine_segment_find_readable(request->engine, &range.segment);
	if (!segment)
		return -ENOENT;
	return engine_scrub(request->engine, segment, range.from, range.to, false, &found,
			    &request->err);
}

int ctl_scrub_command(struct fs_request *request, const char *text)
{
	struct call_scrubbed params;

	if (strncmp(text, "repair ", strlen("repair ")) == 0)
		return repair(request, text + strlen("repair "));
	if (strncmp(text, "done", strlen("done")) != 0 ||
	    !parse_pair(text + strlen("done"), &params.verified, &params.repaired))
		return -EINVAL;
	return request_call(request, &(struct call){CALL_SCRUB_RECORD, .params = &params});
}

/* ---- The ioctls ---- */

struct ctl_check {
	struct ctl_check *next;
	struct fs_request *request;
	struct mutex *lock;
	struct scrub_bucket *call;
};

static void on_progress(void *arg, const struct call_progress *progress)
{
	struct ctl_check *check = arg;

	mutex_lock(check->lock);
	check->call->done = progress->done;
	check->call->total = progress->total;
	mutex_unlock(check->lock);
}

static void on_found(void *arg, const struct reterr *finding, bool)
{
	struct ctl_check *check = arg;

	ctl_call_queue(check->request, finding, check->lock, check->call->findings,
		       sizeof(check->call->findings));
}

static void run_check(struct fs_request *request, struct scrub_bucket *call)
{
	struct call_bucket params = {.deep = call->deep};
	struct ctl_checks *checks = ctl_checks_of(request->fs);

	mutex_lock(&checks->lock);
	struct ctl_check check = {checks->first, request, &checks->lock, call},
			 **at = &checks->first;
	checks->first = &check;
	mutex_unlock(&checks->lock);
	call->result = request_call(request, &(struct call){CALL_SCRUB_BUCKET, .params = &params,
							    .progress = on_progress,
							    .found = on_found, .arg = &check});
	call->counts = params.counts;
	if (request->err.code)
		(void)reterr_set(&call->why, request->err.code, "%s", request->err.text);
	mutex_lock(&checks->lock);
	while (*at != &check)
		at = &(*at)->next;
	*at = check.next;
	mutex_unlock(&checks->lock);
}

static int poll_check(struct ctl_checks *checks, struct scrub_bucket *call)
{
	mutex_lock(&checks->lock);
	const struct ctl_check *check = checks->first;
	while (check && !uuid_equal(&check->call->id, &call->id))
		check = check->next;
	if (check) {
		call->done = check->call->done;
		call->total = check->call->total;
		memcpy(call->findings, check->call->findings, sizeof(call->findings));
		check->call->findings[0] = '\0';
	}
	mutex_unlock(&checks->lock);
	return 0;
}

int ctl_scrub_ioctl(struct fs_request *request, unsigned command, void *call)
{
	const struct fs_cloud *cloud = fs_options(request->fs)->cloud;
	struct scrub_bucket *bucket = call;

	if (command == SCRUB_BUCKET_POLL)
		return poll_check(ctl_checks_of(request->fs), bucket);
	if (command == SCRUB_STEP)
		return request_call(request, &(struct call){CALL_SCRUB_STEP, .params = call});
	*bucket = (struct scrub_bucket){.id = bucket->id, .deep = bucket->deep};
	if (cloud)
		run_check(request, bucket);
	return cloud ? 0 : -ENOTTY;
}
