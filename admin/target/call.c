/* The entry to every operation, and those wrappers that need no file of their own. */
#include "admin/target/call.h"

#include <errno.h>
#include <string.h>

int target_call(struct target *target, struct call *call)
{
	struct reterr *err = call->err, cause = {};

	call->err = &cause;
	const int r = target->ops->call(target, call);
	call->err = err;
	if (r < 0 && err && cause.code)
		*err = cause;
	else if (r < 0)
		(void)reterr_set(err, r, "%s", strerror(-r));
	return r;
}

int target_bookmark_add(struct target *target, uint64_t previous, uint64_t *ret)
{
	struct call_bookmark params = {.bookmark = previous};
	struct call call = {CALL_BOOKMARK_ADD, .params = &params};

	const int r = target_call(target, &call);
	if (r == 0)
		*ret = params.result;
	return r == -EACCES && !call.ran ? -ENODATA : r;
}

int target_bookmark_find(struct target *target, uint64_t bookmark)
{
	struct call_bookmark params = {.bookmark = bookmark};
	struct call call = {CALL_BOOKMARK_FIND, .params = &params};

	const int r = target_call(target, &call);
	if (r == -EACCES && !call.ran)
		return -ENODATA;
	return r < 0 ? r : params.result != 0;
}
