/* Creates the index, and makes all changes to it: inserts, and switches of memtables and runs. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "tree/index/index.h"

static int64_t jitter_ns(void)
{
	struct timespec uptime;
	(void)clock_gettime(CLOCK_MONOTONIC, &uptime);
	return uptime.tv_nsec % 1000000;
}

static bool is_within_tick(int64_t time_ns, int64_t now_ns)
{
	return time_ns >= now_ns && time_ns < now_ns + CLOCK_TICK_MAX_NS;
}

int64_t index_now_ns(const struct tree_index *index)
{
	const int64_t now_ns = inode_now_ns(), floor_ns = atomic_load(&index->floor_ns);

	return is_within_tick(floor_ns, now_ns) ? floor_ns : now_ns;
}

int64_t index_next_ctime(const struct tree_index *index, const struct inode *inode, int64_t now_ns)
{
	const int64_t step_ns = 1 + index->jitter_ns % 1000;

	if (now_ns > inode->ctime_ns || inode->ctime_ns > INT64_MAX - step_ns)
		return now_ns;
	return inode->ctime_ns + step_ns;
}

int64_t index_next_mtime(struct tree_index *index, int64_t ctime_ns, int64_t now_ns)
{
	if (ctime_ns == now_ns || !is_within_tick(ctime_ns, now_ns))
		return now_ns;
	int64_t floor_ns = atomic_load(&index->floor_ns);
	while (!is_within_tick(floor_ns, ctime_ns) &&
	       !atomic_compare_exchange_weak(&index->floor_ns, &floor_ns, ctime_ns))
		;
	return ctime_ns;
}

void index_set_modified(struct tree_index *index, struct inode *inode)
{
	const int64_t now_ns = index_now_ns(index);

	inode->ctime_ns = index_next_ctime(index, inode, now_ns);
	inode->mtime_ns = index_next_mtime(index, inode->ctime_ns, now_ns);
}

int index_new(struct engine *e, const struct tree_options *options, struct tree_index **ret)
{
	struct tree_index *index = *ret = calloc(1, sizeof(*index));

	if (!index)
		return -ENOMEM;
	index->present = index;
	index->at = UINT64_MAX;
	index->engine = e;
	index->deletions = TOMBSTONES_MANY; /* those of earlier mounts are unknown */
	index->options = options;
	index->opened_ns = inode_now_ns();
	index->jitter_ns = jitter_ns();
	rwlock_init(&index->lock, "tree.index");
	mutex_init(&index->segments_lock, "tree.index.segments");
	int r = run_set_new(nullptr, nullptr, 0, &index->run_set);
	if (r < 0 || options->is_snapshot)
		return r;
	r = memtable_new(&index->memtable);
	return r < 0 ? r : run_cache_new(&index->blocks);
}

void index_free(struct tree_index *index)
{
	if (!index)
		return;
	memtable_free(index->memtable);
	memtable_free(index->frozen);
	run_set_put(index->run_set);
	run_cache_free(index->blocks);
	snapshots_free(index);
	segments_free(index);
	engine_point_release(index->pin);
	rwlock_done(&index->lock);
	mutex_done(&index->segments_lock);
	free(index);
}

int index_reserve(struct tree_index *index, size_t count, size_t size)
{
	rwlock_wrlock(&index->lock);
	int r = memtable_reserve(index->memtable, count, size);
	rwlock_unlock(&index->lock);
	return r;
}

int index_insert(struct tree_index *index, struct slice items, size_t count, uint64_t seq)
{
	struct item item;

	rwlock_wrlock(&index->lock);
	int r = memtable_reserve(index->memtable, count, items.size);
	while (r == 0 && items.size > 0 && (r = item_take(&items, &item)) == 0) {
		/* A former leader does not know yet which of its versions the cluster has kept. */
		memtable_put(index->memtable, &item, seq,
			     index->options->former_leader ? seq - 1
			     : index->snapshot_count       ? index->snapshots[0]
							   : 0);
		if (item.tombstone && key_type(item.key) == ITEM_NAME)
			atomic_fetch_add(&index->deletions, 1);
		if (item.key.object == 0 && key_type(item.key) == ITEM_SNAPSHOT)
			r = index_note_snapshot(index, &item);
	}
	atomic_store(&index->memtable_size, memtable_size(index->memtable));
	atomic_fetch_add(&index->changes, 1);
	rwlock_unlock(&index->lock);
	return r;
}

void index_freeze(struct tree_index *index, struct memtable *fresh)
{
	rwlock_wrlock(&index->lock);
	index->frozen = index->memtable;
	index->memtable = fresh;
	atomic_store(&index->memtable_size, 0);
	rwlock_unlock(&index->lock);
}

struct memtable *index_install(struct tree_index *index, struct run_set **set)
{
	struct memtable *frozen = index->frozen;
	struct run_set *old = index->run_set;

	rwlock_wrlock(&index->lock);
	index->run_set = *set;
	index->frozen = nullptr;
	rwlock_unlock(&index->lock);
	*set = old;
	return frozen;
}

void index_swap(struct tree_index *index, struct tree_index *fresh)
{
	const struct tree_index new_ = *fresh;

	rwlock_wrlock(&index->lock);
	mutex_lock(&index->segments_lock);
	fresh->memtable = index->memtable;
	fresh->run_set = index->run_set;
	fresh->snapshots = index->snapshots;
	fresh->snapshot_names = index->snapshot_names;
	fresh->snapshot_numbers = index->snapshot_numbers;
	fresh->attached = index->attached;
	fresh->attached_count = index->attached_count;
	fresh->segment_count = index->segment_count;
	index->memtable = new_.memtable;
	index->run_set = new_.run_set;
	index->snapshots = new_.snapshots;
	index->snapshot_names = new_.snapshot_names;
	index->snapshot_numbers = new_.snapshot_numbers;
	index->snapshot_count = new_.snapshot_count;
	index->segment_count = new_.segment_count;
	index->attached = new_.attached;
	index->attached_count = new_.attached_count;
	index->attached_capacity = new_.attached_capacity;
	index->uuid_last = new_.uuid_last;
	atomic_store(&index->seed, atomic_load(&fresh->seed));
	mutex_unlock(&index->segments_lock);
	rwlock_unlock(&index->lock);
	atomic_fetch_add(&index->changes, 1);
}
