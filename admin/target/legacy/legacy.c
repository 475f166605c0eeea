/* The table of translations, and those that take one request; see legacy.h. */
#include "admin/target/legacy/legacy.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/target/mount.h"
#include "base/io.h"
#include "base/os/dir_iter.h"
#include "base/text/decimal.h"
#include "tree/tree.h"

int legacy_explain(struct target *target, int r, struct call *call)
{
	char why[RETERR_TEXT_SIZE];

	if (r == -ENOENT)
		return target_call_unknown(call->err);
	if (r != -EINVAL && r != -EEXIST && r != -EPERM)
		return r < 0 ? target_call_refused(target, r, call) : 0;
	target_mount_cause(target_mount_of(target), r, why, sizeof(why));
	return why[0] ? reterr_set(call->err, r, "%s", why) : r;
}

[[nodiscard]] static int ask(struct target *target, const char *path, struct call *call)
{
	const int r = io_read_file(target_mount_of(target)->top, path, call->output);

	return r == -ESTALE ? r : legacy_explain(target, r, call);
}

[[nodiscard]] static int tell(struct target *target, const char *path, const char *text,
			      struct call *call)
{
	return legacy_explain(target, target_mount_command(target, path, text), call);
}

static int change_snapshot(struct target *target, struct call *call)
{
	const struct call_snapshot *params = call->params;
	const int top = target_mount_of(target)->top;
	char path[sizeof("snap/") + TREE_NAME_MAX];

	(void)snprintf(path, sizeof(path), "snap/%s", call->input);
	if ((call->id == CALL_SNAPSHOT_CREATE
		     ? mkdirat(top, path, params->undo ? S_ISVTX | 0755 : 0755)
		     : unlinkat(top, path, AT_REMOVEDIR)) == 0)
		return 0;
	return errno == ENOENT ? -ENOENT : legacy_explain(target, -errno, call);
}

/* A daemon before 0.5.0 cannot omit the sizes. */
static int list_snapshots(struct target *target, struct call *call)
{
	const struct call_list *params = call->params;

	if (!params->with_sizes &&
	    io_read_file(target_mount_of(target)->top, ".ctl/snapshot-names", call->output) == 0)
		return 0;
	buf_clear(call->output);
	return ask(target, ".ctl/snapshot-list", call);
}

static int measure_snapshots(struct target *target, struct call *call)
{
	char path[TREE_NAME_MAX];

	if (snprintf(path, sizeof(path), ".ctl/snapshot-freed-%s", call->input) >=
	    (int)sizeof(path))
		return reterr_set(
			call->err, -E2BIG,
			"its daemon is an older version: mount the store again, or name at most about 50 groups of consecutive snapshots");
	return ask(target, path, call);
}

static int compare_snapshots(struct target *target, struct call *call)
{
	const struct call_diff *params = call->params;
	char path[TARGET_MOUNT_NAME_SIZE];

	(void)snprintf(path, sizeof(path), ".ctl/snapshot-diff-%" PRIu64 "-%" PRIu64, params->from,
		       params->to);
	return ask(target, path, call);
}

static int prune(struct target *target, struct call *call)
{
	const struct call_prune *params = call->params;
	char text[DECIMAL_SIZE];

	return tell(target, ".ctl/prune", decimal_format(params->keep_from, text), call);
}

static int get_config(struct target *target, struct call *call)
{
	return ask(target, ".ctl/config", call);
}

static int set_config(struct target *target, struct call *call)
{
	return tell(target, ".ctl/config", call->input, call);
}

static bool has_line(const struct buf *text, const char *start)
{
	return text->size > 0 && memmem(text->data, text->size, start, strlen(start));
}

static int features(struct target *target, struct call *call)
{
	CLEANUP(buf_done) struct buf config = {.max = TREE_REPORT_MAX};
	struct call_features *params = call->params;
	const int top = target_mount_of(target)->top;

	int r = io_read_file(top, ".ctl/config", &config);
	if (r < 0)
		return legacy_explain(target, r, call);
	params->portable = has_line(&config, "portable\tyes\t");
	params->undo = has_line(&config, "undo\tyes\t");
	return 0;
}

static int record_scrub(struct target *target, struct call *call)
{
	const struct call_scrubbed *params = call->params;
	char text[64];

	(void)snprintf(text, sizeof(text), "done %" PRIu64 " %" PRIu64, params->verified,
		       params->repaired);
	return tell(target, ".ctl/scrub", text, call);
}

int legacy_call(struct target *target, struct call *call)
{
	/* Newer operations have no entry. */
	static int (*const translations[CALLS])(struct target * target, struct call * call) = {
		[CALL_SNAPSHOT_CREATE] = change_snapshot,
		[CALL_SNAPSHOT_DELETE] = change_snapshot,
		[CALL_SNAPSHOT_LIST] = list_snapshots,
		[CALL_SNAPSHOT_FREED] = measure_snapshots,
		[CALL_SNAPSHOT_DIFF] = compare_snapshots,
		[CALL_GC] = legacy_gc,
		[CALL_PRUNE] = prune,
		[CALL_CONFIG_GET] = get_config,
		[CALL_CONFIG_SET] = set_config,
		[CALL_FEATURES] = features,
		[CALL_SCRUB_STEP] = legacy_scrub_step,
		[CALL_SCRUB_BUCKET] = legacy_scrub_bucket,
		[CALL_SCRUB_RECORD] = record_scrub,
		[CALL_BOOKMARK_ADD] = target_mount_bookmark,
		[CALL_BOOKMARK_FIND] = target_mount_bookmark,
	};

	return translations[call->id] ? translations[call->id](target, call)
				      : target_call_unknown(call->err);
}
