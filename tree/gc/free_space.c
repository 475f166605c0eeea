/*
 * Admission control. A buffered write is acknowledged before it reaches the disk, so free space is
 * checked first. One check grants credit for many writes, and leaves a reserve.
 */
#include <errno.h>

#include "tree/gc/collector.h"

/* The most that is granted between two checks of the disk. */
#define CREDIT_MAX ((int64_t)16 << 20)

/* Hard limit on the memtable, far above the size at which a checkpoint is due. */
enum { ITEMS_SIZE_MAX = 128 << 20 };

/* The reserve for deletions and for garbage collection, which writes before it frees. */
static uint64_t reserved_size(struct collector *gc, uint64_t total)
{
	return 2 * data_segment_max(total) + atomic_load(&gc->runs_size);
}

/* Returns false if SIZE more bytes do not fit. Otherwise RET is the space that would remain. */
static bool fits(struct collector *gc, uint64_t size, uint64_t *ret)
{
	struct engine_stats stats;

	engine_stats(gc->engine, &stats);
	uint64_t wanted = size + files_size(gc->files) + reserved_size(gc, stats.disk_total);
	*ret = stats.disk_available - wanted;
	return wanted <= stats.disk_available;
}

bool free_space_is_exhausted(struct collector *gc)
{
	uint64_t spare;
	return !fits(gc, 1 << 20, &spare);
}

int free_space_check(struct collector *gc, uint64_t size)
{
	uint64_t spare;

	if (!fits(gc, size, &spare)) {
		atomic_store(&gc->credit, 0);
		return -ENOSPC;
	}
	uint64_t more = spare / 2;
	atomic_store(&gc->credit, more < (uint64_t)CREDIT_MAX ? (int64_t)more : CREDIT_MAX);
	return 0;
}

int free_space_take(struct collector *gc, uint64_t size)
{
	/* Stall a caller that creates items faster than checkpoints write them. */
	if (atomic_load(&gc->index->memtable_size) > ITEMS_SIZE_MAX) {
		int r = checkpoint_run(gc, false);
		if (r < 0)
			return r;
	}
	if (atomic_fetch_sub(&gc->credit, (int64_t)size) >= (int64_t)size)
		return 0;
	int r = free_space_check(gc, size);
	if (r != -ENOSPC)
		return r;
	/* Garbage collection may free space, but is slow: try it at most once a second. */
	long long now = inode_now_ns(), last = atomic_load(&gc->last_forced_ns);
	if (now - last < 1000000000 ||
	    !atomic_compare_exchange_strong(&gc->last_forced_ns, &last, now))
		return r;
	return gc_run(gc, true) < 0 ? r : free_space_check(gc, size);
}
