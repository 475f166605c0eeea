/* Connects the scrubber to a mount, and serves `protofs scrub`. */
#include "fs/ctl/scrub.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/text/decimal.h"
#include "base/thread/waiting.h"
#include "engine/damage.h"
#include "engine/pace.h"
#include "fs/core/run_host.h"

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
		.store = mount->store && mount->store[0] == '/' ? mount->store : NULL, /* or mem: */
		.properties = writes ? mount->properties : NULL,
		.cloud = follower ? NULL : mount->cloud,
		.has_copies = mount->cloud || mount->cluster,
		.member = mount->cluster != NULL,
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
MUST_CHECK static int repair(struct fs_request *request, const char *text)
{
	char name[UUID_TEXT_LENGTH + 1] = "";
	struct engine_scrubbed found = {0};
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

int ctl_scrub_command(struct scrubber *scrubber, struct fs_request *request, const char *text)
{
	uint64_t verified, repaired;

	if (strncmp(text, "repair ", strlen("repair ")) == 0)
		return repair(request, text + strlen("repair "));
	if (strncmp(text, "done", strlen("done")) != 0 ||
	    !parse_pair(text + strlen("done"), &verified, &repaired))
		return -EINVAL;
	return scrubber_note_command(scrubber, verified, repaired, &request->err);
}

/* ---- The ioctls ---- */

struct ctl_check {
	struct ctl_check *next;
	struct fs_request *request;
	struct mutex *lock;
	struct scrub_bucket *call;
};

static bool goes_on(const struct ctl_check *check)
{
	return !request_interrupted(check->request) && !fs_is_stopping(check->request->fs);
}

static bool on_progress(void *arg, uint64_t done, uint64_t total)
{
	struct ctl_check *check = arg;

	mutex_lock(check->lock);
	check->call->done = done;
	check->call->total = total;
	mutex_unlock(check->lock);
	return goes_on(check);
}

static void on_found(void *arg, const struct reterr *finding, bool fixed)
{
	enum { FULL_PAUSE_MS = 20 };
	struct ctl_check *check = arg;
	char *text = check->call->findings;

	(void)fixed;
	for (; goes_on(check); clock_sleep_ms(FULL_PAUSE_MS)) {
		mutex_lock(check->lock);
		const size_t used = strlen(text), room = sizeof(check->call->findings) - used;
		const bool fits = room > sizeof(finding->text);
		if (fits)
			(void)snprintf(text + used, room, "%s\n", finding->text);
		mutex_unlock(check->lock);
		if (fits)
			return;
	}
}

static void run_check(struct fs_request *request, const struct fs_cloud *cloud,
		      struct scrub_bucket *call)
{
	struct ctl_checks *checks = ctl_checks_of(request->fs);

	mutex_lock(&checks->lock);
	struct ctl_check check = {checks->first, request, &checks->lock, call},
			 **at = &checks->first;
	checks->first = &check;
	mutex_unlock(&checks->lock);
	waiting_begin();
	call->result = cloud->check(cloud->arg, call->deep, on_found, on_progress, &check,
				    &call->counts, &call->why);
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
	struct scrub_step *step = call;

	if (command == SCRUB_BUCKET_POLL)
		return poll_check(ctl_checks_of(request->fs), bucket);
	request_block(request);
	if (command == SCRUB_STEP) {
		scrub_step(request->engine, step);
		engine_pace(request->engine, step->found.verified);
		return step->result == -ECANCELED ? -ECANCELED
						  : 0; /* the next role may repeat it */
	}
	*bucket = (struct scrub_bucket){.id = bucket->id, .deep = bucket->deep};
	if (cloud)
		run_check(request, cloud, bucket);
	return cloud ? 0 : -ENOTTY;
}
