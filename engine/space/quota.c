/* Calls the quota around an append. Without a quota, an append takes no lock here. */
#include "engine/quota.h"

#include "engine/core.h"

void engine_set_quota(struct engine *e, const struct engine_quota *quota)
{
	rwlock_wrlock(&e->quota.lock);
	atomic_store(&e->quota.calls, quota);
	rwlock_unlock(&e->quota.lock);
}

int quota_begin_append(struct engine *e, uint64_t size, uint64_t *ret_taken)
{
	*ret_taken = 0;
	if (!atomic_load(&e->quota.calls))
		return 0;
	rwlock_rdlock(&e->quota.lock);
	const struct engine_quota *quota = atomic_load(&e->quota.calls);
	int r = quota ? quota->begin(quota->arg, size) : 0;
	rwlock_unlock(&e->quota.lock);
	if (quota && r == 0)
		*ret_taken = size;
	return r;
}

void quota_end_append(struct engine *e, uint64_t taken)
{
	if (taken == 0)
		return;
	rwlock_rdlock(&e->quota.lock);
	const struct engine_quota *quota = atomic_load(&e->quota.calls);
	if (quota)
		quota->end(quota->arg, taken);
	rwlock_unlock(&e->quota.lock);
}
