/* Tells the user why a version is missing, and what to do. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "admin/history/timeline.h"
#include "admin/target/mount.h"
#include "admin/target/snapshots.h"
#include "base/clock.h"
#include "codec/time_spec.h"
#include "process/views.h"

/* Writes RET only if the status has a reason. */
static void advise_by_status(const struct subject *subject, char ret[static TIMELINE_ADVICE_SIZE])
{
	CLEANUP(json_free) yajl_val status = nullptr;
	char time[TIME_SPEC_SIZE];

	if (views_read_stats(target_mount_of(subject->target)->top, &status) < 0)
		return;
	const uint64_t deleted_s = json_get_uint(status, "undo_deleted_seconds");
	if (deleted_s > 0)
		(void)snprintf(
			ret, TIMELINE_ADVICE_SIZE,
			"; earlier versions were deleted for lack of room on the disk or under the quota, last at %s",
			time_spec_format(deleted_s * SECOND_NS, 0, time));
}

/* Returns nullptr unless the user may have meant other files. */
static const char *advise_by_path(const struct timeline *timeline)
{
	const struct subject_path *named = timeline->subject->paths;
	char path[PATH_MAX];
	struct stat st;

	/* A walk releases the inventory of each state that it has passed, including the present. */
	(void)moment_path(timeline->subject, timeline_present(timeline), named->path, path);
	const bool exists = lstat(path, &st) == 0;
	if (!exists && strpbrk(named->path, "*?["))
		return "; the shell expands a pattern only to files that exist, so use `protofs revert DIRECTORY --missing`";
	if (exists && S_ISLNK(st.st_mode))
		return "; it is a symbolic link, so name the file that it leads to";
	return nullptr;
}

const char *timeline_advice(const struct timeline *timeline, char ret[static TIMELINE_ADVICE_SIZE])
{
	const struct subject *subject = timeline->subject;
	const char *advice = advise_by_path(timeline);

	if (advice)
		return advice;
	if (!target_snapshot_has_undo(subject->target))
		advice = "; `protofs config set MNT undo=yes` keeps earlier versions from now on";
	else if (timeline->count > 1)
		advice = "; `protofs log PATH` lists its recent changes";
	else
		advice =
			"; there is no snapshot yet, and `protofs log PATH` lists its recent changes";
	(void)snprintf(ret, TIMELINE_ADVICE_SIZE, "%s", advice);
	advise_by_status(subject, ret);
	return ret;
}

int timeline_explain(int r, struct reterr *err)
{
	if (r >= 0 || err->code)
		return r;
	if (r == -ESTALE)
		return reterr_set(
			err, r,
			"a snapshot was deleted, or the member changed its role: try again");
	if (r == -E2BIG)
		return reterr_set(
			err, r,
			"it has too many files: name its subdirectories, or use `protofs snapshot`");
	return reterr_set(err, r, "%s", strerror(-r));
}
