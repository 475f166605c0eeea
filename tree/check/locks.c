/* The pass "locks": validates the items of tree/update/locks.h. A lock may outlast its file. */
#include <errno.h>

#include "tree/check/passes.h"
#include "tree/update/lock_set.h"

static bool visit_locks(void *arg, const struct item *item)
{
	CLEANUP(lock_set_done) struct lock_set set = {};
	struct check *check = arg;

	const int r = lock_set_decode(item->value, &set);
	if (r == -EBADMSG)
		check_report(check, key_rest(item->key), "has malformed locks");
	else
		check->error = r;
	for (size_t i = 0; r == 0 && i < set.count; i++) {
		if (lock_set_conflict(&set, &set.locks[i])) {
			check_report(check, key_rest(item->key), "has conflicting locks");
			break;
		}
	}
	return check->error == 0;
}

int check_locks(struct check *check)
{
	return index_each(check->tree->index, key_of(ITEM_LOCKS, 0, 0), visit_locks, check);
}
