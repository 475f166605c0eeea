/* Connects the scrubber to a mount, and serves .ctl/scrub. */
#include "fs/ctl/scrub.h"

#include <errno.h>
#include <string.h>

#include "base/text/decimal.h"
#include "engine/damage.h"
#include "fs/core/request_call.h"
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
