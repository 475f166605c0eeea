/*
 * Whether the disk has room. Bytes of files wait in memory, and whoever wrote them has been told that all is well: so the
 * disk is asked before they are accepted. It is not asked each time, and some room is left for the log itself.
 */
#include <errno.h>

#include "tree/core.h"

/* Given without looking again; what is in memory by then may be as much. */
#define ROOM_STEP ((int64_t)16 << 20)

/* Of items in memory; much more than a checkpoint waits for. */
enum { ITEMS_SIZE_MAX = 128 << 20 };

/* What is left for removing files, and for a sweep, which writes before it removes: runs, and two segments of data. */
static uint64_t left_of(struct tree *tree, uint64_t total)
{
	return 2 * data_segment_max(total) + atomic_load(&tree->runs_size);
}

int room_look(struct tree *tree, uint64_t size)
{
	struct engine_stats stats;

	engine_stats(tree->engine, &stats);
	uint64_t wanted = size + files_size(tree->files) + left_of(tree, stats.disk_total);
	if (wanted > stats.disk_available) {
		atomic_store(&tree->room, 0);
		return -ENOSPC;
	}
	uint64_t more = (stats.disk_available - wanted) / 2;
	atomic_store(&tree->room, more < (uint64_t)ROOM_STEP ? (int64_t)more : ROOM_STEP);
	return 0;
}

int room_take(struct tree *tree, uint64_t size)
{
	/* Whoever makes files faster than checkpoints write them waits for one. */
	if (atomic_load(&tree->items_size) > ITEMS_SIZE_MAX) {
		int r = tree_checkpoint(tree, false);
		if (r < 0)
			return r;
	}
	if (atomic_fetch_sub(&tree->room, (int64_t)size) >= (int64_t)size)
		return 0;
	int r = room_look(tree, size);
	if (r != -ENOSPC)
		return r;
	/* What was removed may give room, but looking for it takes time: once a second. */
	long long now = tree_now_ns(), last = atomic_load(&tree->swept_for_room_ns);
	if (now - last < 1000000000 ||
	    !atomic_compare_exchange_strong(&tree->swept_for_room_ns, &last, now))
		return r;
	return tree_sweep(tree, true) < 0 ? r : room_look(tree, size);
}
