/*
 * Counts the allocated bytes of all inodes while transactions go on. The scan advances
 * log.allocated_end in short steps under log.lock, and transactions account for the inodes below it.
 */
#include "base/waiting.h"
#include "tree/log/log.h"

enum { STEP_ITEMS = 256 };

struct step {
	uint64_t allocated, end;
	unsigned items;
};

/* An inode sorts before its other items, so the next step can skip those. */
static bool count_item(void *arg, const struct item *item)
{
	struct step *step = arg;

	step->allocated += item_allocated(item);
	if (++step->items < STEP_ITEMS)
		return true;
	step->end = item->key.object + 1;
	return false;
}

MUST_CHECK static int count_step(struct tree_log *log)
{
	struct step step = {.end = TREE_INODE_MAX};

	waiting_lock(&log->lock);
	int r = index_from(log->index, atomic_load(&log->allocated_end), count_item, &step);
	if (r == 0) {
		atomic_fetch_add(&log->allocated, step.allocated);
		atomic_store(&log->allocated_end, step.end);
	}
	(void)pthread_mutex_unlock(&log->lock);
	return r;
}

bool allocated_is_known(const struct tree_log *log)
{
	return atomic_load(&log->allocated_end) >= TREE_INODE_MAX;
}

int allocated_count(struct tree_log *log)
{
	struct fetches fetches;
	int r = 0;

	while (r == 0 && !allocated_is_known(log)) {
		fetches_begin(&fetches);
		do
			r = count_step(log);
		while (fetches_retry(&fetches, &r));
	}
	return r;
}

void allocated_forget(struct tree_log *log)
{
	atomic_store(&log->allocated_end, 0);
	atomic_store(&log->allocated, 0);
}
