/* Draws a bar for each phase of a collection. */
#include "admin/target/gc.h"

#include "admin/target/call.h"
#include "process/progress.h"

/* ARG is the phase that is shown. */
static void draw(void *arg, const struct call_progress *progress)
{
	static const char *const titles[COLLECT_PHASES] = {
		[COLLECT_MARKING] = "marking atoms",
		[COLLECT_REMOVING] = "freeing atoms",
		[COLLECT_FILES] = "compacting files",
	};
	uint64_t *shown = arg;

	if (progress->phase >= COLLECT_PHASES || (progress->done == 0 && progress->total == 0))
		return;
	if (progress->phase != *shown) {
		*shown = progress->phase;
		progress_end();
		progress_begin(titles[*shown], progress->total);
	}
	progress_total(progress->total);
	progress_at(progress->done);
}

int target_gc(struct target *target, const struct collect_options *options,
	      struct collect_result *ret, struct reterr *err)
{
	struct call_gc params = {.flags = call_gc_flags(options)};
	uint64_t shown = COLLECT_PHASES;

	const int r = target_call(target, &(struct call){CALL_GC, .params = &params, .err = err,
							 .progress = draw, .arg = &shown});
	progress_end();
	*ret = params.result;
	return r;
}
