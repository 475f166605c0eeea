/* Runs a collection in the worker that serves its call, and describes it in .ctl/gc. */
#include "fs/ctl/files.h"

#include <errno.h>

#include "fs/core/core.h"
#include "fs/core/request_call.h"
#include "fs/ctl/call.h"
#include "fs/posix/view_tree.h"
#include "fs/space/space.h"

static bool is_cancelled(void *arg)
{
	return ctl_call_is_cancelled(arg);
}

static void invalidate(void *arg, const struct engine_segment_info *info)
{
	const struct fs_request *request = arg;
	char name[UUID_TEXT_LENGTH + 1];

	space_touch(space_of(request));
	fs_invalidate_entry(request->fs, NODE_SPACE, uuid_format(&info->uuid, name));
	space_segment_invalidate(request->fs, info);
}

int ctl_gc_command(struct fs_request *request, const char *text)
{
	struct collect_options options = {};

	int r = collect_command_parse(text, &options);
	if (r < 0)
		return r;
	struct call_gc params = {.flags = call_gc_flags(&options)};
	r = request_call(request, &(struct call){CALL_GC, .params = &params});
	if (request->err.code)
		reterr_wrap(&request->err, "garbage collection failed: ");
	return r;
}

int ctl_gc_run(struct ctl_gc *gc, struct fs_request *request, struct collection *run,
	       struct call *call)
{
	const struct fs_cluster *cluster = fs_options(request->fs)->cluster;
	struct reterr err = {};
	int r = 0;

	run->tree = fs_state(request->fs, FS_MODULE_TREE);
	run->naming = &request->fs->naming;
	run->member = cluster != nullptr;
	run->cancelled = is_cancelled;
	run->removed = invalidate;
	run->arg = request;
	mutex_lock(&gc->lock);
	const bool busy = gc->running != nullptr;
	if (!busy)
		gc->running = run;
	mutex_unlock(&gc->lock);
	if (busy)
		return reterr_set(&request->err, -EBUSY, "another collection is running");

	/* Pages that find no space stay dirty, and need the collection all the more. */
	if (!run->options.automatic)
		(void)view_tree_flush(request->fs);
	r = call_collect(run, call, &err);

	mutex_lock(&gc->lock);
	gc->running = nullptr;
	gc->has_run = true;
	gc->last.result = run->result;
	memcpy(gc->last.error, err.text, sizeof(gc->last.error));
	mutex_unlock(&gc->lock);
	if (r == 0 || r == -ECANCELED)
		return r;
	return reterr_set(&request->err, r, "%s", err.text);
}

int ctl_gc_describe(struct ctl_gc *gc, struct buf *out)
{
	mutex_lock(&gc->lock);
	const bool any = gc->running || gc->has_run;
	const struct collect_report report =
		gc->running ? (struct collect_report){.progress = collect_progress(gc->running)}
			    : gc->last;
	mutex_unlock(&gc->lock);
	return any ? collect_report_print(&report, out) : 0;
}
