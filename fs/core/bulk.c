/* The threads that have opted out of dirsync. */
#include "fs/core/bulk.h"

#include <errno.h>

void bulk_init(struct bulk *bulk)
{
	mutex_init(&bulk->lock, "fs.bulk");
	bulk->count = 0;
}

void bulk_done(struct bulk *bulk)
{
	mutex_done(&bulk->lock);
}

int bulk_begin(struct bulk *bulk, const struct bulk_thread *thread)
{
	if (thread->id == 0)
		return -ESRCH;
	mutex_lock(&bulk->lock);
	const bool fits = bulk->count < BULK_THREADS_MAX;
	if (fits)
		bulk->threads[bulk->count++] = *thread;
	mutex_unlock(&bulk->lock);
	return fits ? 0 : -EBUSY;
}

void bulk_end(struct bulk *bulk, uint64_t directory, uint64_t handle)
{
	mutex_lock(&bulk->lock);
	for (size_t i = bulk->count; i-- > 0;) {
		if (bulk->threads[i].directory == directory && bulk->threads[i].handle == handle)
			bulk->threads[i] = bulk->threads[--bulk->count];
	}
	mutex_unlock(&bulk->lock);
}

bool bulk_has(struct bulk *bulk, pid_t thread, uid_t uid)
{
	bool found = false;

	mutex_lock(&bulk->lock);
	for (size_t i = 0; i < bulk->count && !found; i++)
		found = bulk->threads[i].id == thread && bulk->threads[i].uid == uid;
	mutex_unlock(&bulk->lock);
	return found;
}
