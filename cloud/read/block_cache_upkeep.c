/* Fits the block cache to its budget, sweeps it, and saves its index, in a thread of its own. */
#include <errno.h>
#include <sys/stat.h>

#include "base/clock.h"
#include "base/thread/periodic.h"
#include "cloud/read/block_cache.h"
#include "cloud/read/block_cache_index.h"

constexpr int FIT_MS = 1000;
constexpr int SWEEP_MS = 10000;
constexpr int FILES_PER_MS = 2; /* the pause after a look at all files grows with their number */
constexpr int UNUSED_S = 10;    /* a replica caches some blocks before it lists their segment */
constexpr int SAVE_MS = 5000;
constexpr int SAVE_MS_PER_FILE = 5; /* so saving writes at most about 70 KB a second */

void block_cache_fit(struct block_cache *cache, uint64_t wanted)
{
	struct block_cache_budget budget;

	if (!cache->budget)
		return;
	/* One at a time, so that an old answer does not replace a newer one. */
	mutex_lock(&cache->lock);
	while (cache->fitting)
		cond_wait(&cache->changed, &cache->lock);
	cache->fitting = true;
	mutex_unlock(&cache->lock);
	const bool known = cache->budget(cache->budget_arg, wanted, &budget);
	mutex_lock(&cache->lock);
	if (known) {
		cache->table.size_max = budget.size_max;
		cache->table.reach = budget.reach;
		(void)cache_make_space(cache, 0, true);
	}
	cache->fitting = false;
	(void)pthread_cond_broadcast(&cache->changed);
	mutex_unlock(&cache->lock);
}

uint64_t block_cache_hot_since(struct block_cache *cache, uint64_t time_ns)
{
	const struct cache_list *list = &cache->table.lists[CACHE_MAIN];

	mutex_lock(&cache->lock);
	uint64_t bytes = list->bytes;
	for (const struct cache_entry *entry = list->oldest; entry && entry->used_ns < time_ns;
	     entry = entry->newer)
		bytes -= entry->disk;
	mutex_unlock(&cache->lock);
	return bytes;
}

void cache_mark_dirty(struct block_cache *cache)
{
	if (!cache->dirty)
		periodic_wake(cache->upkeep);
	cache->dirty = true;
}

int cache_save(struct block_cache *cache, enum cache_save_reason reason)
{
	CLEANUP(cache_index_done) struct cache_index index = {};

	while (cache->saving)
		cond_wait(&cache->changed, &cache->lock);
	const bool flush = cache->table.lists[CACHE_PINNED].count > 0;
	int r = cache_index_of(&cache->table, &index);
	if (r < 0)
		return r;
	index.final = reason == CACHE_SAVE_FINAL;
	for (const struct cache_entry *entry = cache->table.lists[CACHE_PINNED].oldest;
	     entry && index.final; entry = entry->newer)
		index.final = entry->verified && entry->flushed;
	cache->saving = true;
	cache->pins_changed = false;
	mutex_unlock(&cache->lock);
	r = cache_index_save(cache->dir_fd, &index, flush);
	if (r == -ENOENT && reason == CACHE_SAVE_PINS) {
		cache_restore_directory(cache);
		r = cache_index_save(cache->dir_fd, &index, flush);
	}
	if (reason != CACHE_SAVE_PINS) /* the next export makes up for a failed one */
		(void)cache_index_export(cache->dir_fd, &index, cache->chunk_size);
	mutex_lock(&cache->lock);
	cache->saving = false;
	cache->pins_changed |= flush && r < 0;
	(void)pthread_cond_broadcast(&cache->changed);
	return r;
}

void cache_sweep(struct block_cache *cache, uint64_t used_ns)
{
	CLEANUP(cache_index_done) struct cache_index index = {};
	struct cache_record record;

	if (!cache->is_removed || cache_index_of(&cache->table, &index) < 0)
		return;
	for (size_t i = 0; cache_index_get(&index, i, &record); i++) {
		mutex_unlock(&cache->lock);
		const bool removed = cache->is_removed(cache->budget_arg, &record.key.segment);
		mutex_lock(&cache->lock);
		struct cache_entry *entry = removed ? cache_table_find(&cache->table, &record.id)
						    : nullptr;
		if (entry && !entry->busy && entry->list != CACHE_PINNED &&
		    entry->used_ns < used_ns)
			cache_drop(cache, entry);
	}
}

/* Forgets the files that a user has deleted. Temporarily releases the lock. */
static void check_files(struct block_cache *cache)
{
	CLEANUP(cache_index_done) struct cache_index index = {};
	struct cache_record record;
	struct stat st;

	mutex_unlock(&cache->lock);
	const bool changed = fstat(cache->dir_fd, &st) < 0 || st.st_ctime >= cache->checked_s;
	mutex_lock(&cache->lock);
	if (!changed || cache_index_of(&cache->table, &index) < 0)
		return;
	cache->checked_s = time(nullptr);
	for (size_t i = 0; !cache->stopped && cache_index_get(&index, i, &record); i++) {
		struct cache_entry *entry = cache_table_find(&cache->table, &record.id);
		if (entry && !entry->busy)
			(void)cache_confirm(cache, entry);
	}
	cache->check_ms = clock_now_ms() + cache->table.by_id.count / FILES_PER_MS;
}

static uint64_t upkeep(void *arg)
{
	struct block_cache *cache = arg;

	block_cache_fit(cache, 0);
	mutex_lock(&cache->lock);
	if (clock_now_ms() >= cache->sweep_ms) {
		cache_sweep(cache, cache_now_ns(cache) - UNUSED_S * UINT64_C(1000000000));
		cache->sweep_ms =
			clock_now_ms() + SWEEP_MS + cache->table.by_id.count / FILES_PER_MS;
	}
	if (clock_now_ms() >= cache->check_ms)
		check_files(cache);
	if (cache->dirty && clock_now_ms() >= cache->save_ms) {
		cache->dirty = false;
		(void)cache_save(cache, CACHE_SAVE_CHANGES);
		cache->save_ms = clock_now_ms() + SAVE_MS +
				 (uint64_t)cache->table.by_id.count * SAVE_MS_PER_FILE;
	}
	const bool idle = !cache->dirty && cache->table.by_id.count == 0;
	mutex_unlock(&cache->lock);
	return idle ? PERIODIC_IDLE : FIT_MS;
}

int cache_upkeep_start(struct block_cache *cache)
{
	struct cache_table *table = &cache->table;

	if (cache->temporary)
		return 0;
	mutex_lock(&cache->lock);
	/* Nothing is evicted before the budget is known. A fixed limit may have been lowered. */
	if (cache->budget && table->size_max < cache_table_size(table))
		table->size_max = cache_table_size(table);
	(void)cache_make_space(cache, 0, false);
	cache->evictions = 0;
	cache->checked_s = time(nullptr);
	cache->sweep_ms = clock_now_ms() + SWEEP_MS;
	mutex_unlock(&cache->lock);
	return periodic_start("cache", upkeep, cache, FIT_MS, &cache->upkeep);
}

void cache_upkeep_stop(struct block_cache *cache)
{
	periodic_stop(&cache->upkeep);
	mutex_lock(&cache->lock);
	if (!cache->temporary && (cache->dirty || cache->table.by_id.count > 0))
		(void)cache_save(cache, CACHE_SAVE_FINAL);
	mutex_unlock(&cache->lock);
}
