/* The calls of `protofs scrub`. */
#include "admin/target/scrub.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "admin/target/call.h"
#include "admin/target/mount.h"

int target_scrub_check_access(struct target *target, struct reterr *err)
{
	if (!target->ops->mounted ||
	    faccessat(target_mount_of(target)->top, ".ctl/lost", R_OK, AT_EACCESS) == 0 ||
	    errno != EACCES)
		return 0;
	return target_call_refused(target, -EACCES, &(struct call){CALL_SCRUB_STEP, .err = err});
}

int target_scrub_step(struct target *target, struct scrub_step *step)
{
	const int r = target_call(target, &(struct call){CALL_SCRUB_STEP, .params = step});

	step->why.text[sizeof(step->why.text) - 1] = '\0';
	return r;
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
	if (r == -ENOTTY || (r == -EACCES && !call.ran))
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
	return r == -EROFS || r == -ENOENT || r == -EACCES ? 0 : r;
}
