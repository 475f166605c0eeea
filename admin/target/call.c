/* The entry to every operation, and those wrappers that need no file of their own. */
#include "admin/target/call.h"

#include <errno.h>
#include <string.h>
#include <sys/param.h>

int target_call(struct target *target, struct call *call)
{
	struct reterr *err = call->err, cause = {};

	call->err = &cause;
	const int r = target->ops->call ? target->ops->call(target, call) : -ENODATA;
	call->err = err;
	if (r < 0 && err && cause.code)
		*err = cause;
	else if (r < 0)
		(void)reterr_set(err, r, "%s", strerror(-r));
	return r;
}

int target_prune(struct target *target, uint64_t keep_from, bool dry_run, uint64_t *ret_dropped,
		 struct reterr *err)
{
	uint64_t first = 0, last = 0;

	const int r = target->ops->roots(target, &first, &last, err);
	if (r < 0)
		return r;
	struct call_prune params = {.keep_from = MIN(keep_from, last)};
	*ret_dropped = params.keep_from > first ? params.keep_from - first : 0;
	if (dry_run || *ret_dropped == 0)
		return 0;
	return target_call(target, &(struct call){CALL_PRUNE, .params = &params, .err = err});
}

int target_bookmark_add(struct target *target, uint64_t previous, uint64_t *ret)
{
	struct call_bookmark params = {.bookmark = previous};

	const int r = target_call(target, &(struct call){CALL_BOOKMARK_ADD, .params = &params});
	if (r == 0)
		*ret = params.result;
	return r;
}

int target_bookmark_find(struct target *target, uint64_t bookmark)
{
	struct call_bookmark params = {.bookmark = bookmark};

	const int r = target_call(target, &(struct call){CALL_BOOKMARK_FIND, .params = &params});
	return r < 0 ? r : params.result != 0;
}
