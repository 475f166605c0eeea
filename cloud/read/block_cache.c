/* The on-disk cache of remote objects: opening, the read path, and status. */
#include "cloud/read/block_cache.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/cond.h"
#include "base/fd.h"
#include "base/os/memory.h"
#include "cloud/backend/block_key.h"
#include "cloud/backend/chunk_sums.h"

constexpr uint64_t SIZE_MAX_DEFAULT = (uint64_t)500 * 1000 * 1000;

/* ---- Reading ---- */

static struct cache_entry *find_whole(struct block_cache *cache, const struct hash *id)
{
	struct cache_entry *entry = cache_table_find(&cache->table, id);

	return entry && entry->chunks == CACHE_WHOLE ? entry : nullptr;
}

static bool is_whole(struct block_cache *cache, const struct hash *id)
{
	const struct fetch *fetch = cache_fetch_find(cache, id);

	return fetch ? fetch->state == FETCH_DONE : find_whole(cache, id) != nullptr;
}

/* Unless it FETCHES, -ENOENT for an object that is not cached as a whole. The lock is held. */
static int read_whole(struct block_cache *cache, const char *key, bool fetches, void *data,
		      size_t size, uint64_t offset, size_t *ret, struct block_head *ret_head,
		      struct reterr *err)
{
	const struct hash id = hash_of(key, strlen(key));
	struct cache_entry *entry;

	/* Prefer a fetch: its bytes are in memory while they are written to disk. */
	while (!cache->stopped && !cache_fetch_find(cache, &id) &&
	       (entry = find_whole(cache, &id))) {
		const int r = cache_read_entry(cache, entry, data, size, offset, ret, ret_head);
		cache->hits += r == 0;
		if (r == 0)
			return 0;
		if (r != -EAGAIN && r != -ENODATA)
			return reterr_set(err, r, "cannot read %s in the cache: %s", key,
					  strerror(-r));
	}
	if (cache->stopped)
		return cache_fail_stopped(err);
	if (!fetches && !is_whole(cache, &id))
		return -ENOENT;
	struct fetch *fetch = cache_fetch_of_whole(cache, &id, key);
	if (!fetch)
		return reterr_set(err, -ENOMEM, "cannot fetch %s: out of memory", key);
	return cache_fetch_read(cache, fetch, data, size, offset, ret, ret_head, err);
}

int block_cache_read(struct block_cache *cache, const char *key, void *data, size_t size,
		     uint64_t offset, size_t *ret, struct block_head *ret_head, struct reterr *err)
{
	if (block_check_key(key, err) < 0)
		return -EINVAL;
	mutex_lock(&cache->lock);
	const int r = read_whole(cache, key, true, data, size, offset, ret, ret_head, err);
	mutex_unlock(&cache->lock);
	return r;
}

int block_cache_peek(struct block_cache *cache, const char *key, void *data, size_t size,
		     uint64_t offset, size_t *ret)
{
	mutex_lock(&cache->lock);
	const int r = read_whole(cache, key, false, data, size, offset, ret, nullptr, nullptr);
	mutex_unlock(&cache->lock);
	return r;
}

void block_cache_want(struct block_cache *cache, const char *key)
{
	const struct hash id = hash_of(key, strlen(key));

	if (block_key_parse(key, nullptr) < 0)
		return;
	mutex_lock(&cache->lock);
	const struct cache_entry *entry = cache_table_find(&cache->table, &id);
	const bool had = cache_fetch_find(cache, &id) ||
			 (entry && (entry->chunks == CACHE_WHOLE ||
				    entry->chunks == cache_chunks_between(cache, 0, entry->size)));
	struct fetch *fetch =
		!had && cache_may_queue(cache, false) ? cache_fetch_new(cache, &id, key) : nullptr;
	if (fetch)
		cache_fetch_queue(cache, fetch, false);
	mutex_unlock(&cache->lock);
}

/* ---- Queries ---- */

bool block_cache_is_whole(struct block_cache *cache, const char *key)
{
	const struct hash id = hash_of(key, strlen(key));

	mutex_lock(&cache->lock);
	const bool whole = is_whole(cache, &id);
	mutex_unlock(&cache->lock);
	return whole;
}

uint64_t block_cache_scan_max(struct block_cache *cache)
{
	mutex_lock(&cache->lock);
	const uint64_t size = cache_table_probation_max(&cache->table);
	mutex_unlock(&cache->lock);
	return size;
}

/* Temporarily releases the lock. -EAGAIN repeat the lookup. */
static int find_head(struct block_cache *cache, const struct hash *id, struct block_head *ret)
{
	struct cache_entry *entry = cache_table_find(&cache->table, id);
	size_t got;

	for (const struct fetch *fetch = cache->fetches; fetch; fetch = fetch->next) {
		if (hash_equal(&fetch->id, id) && fetch->state == FETCH_DONE && fetch->r == 0 &&
		    !fetch->partial) {
			*ret = fetch->file.head;
			return 0;
		}
	}
	if (!entry || entry->chunks != CACHE_WHOLE)
		return -ENOENT;
	const int r = cache_read_entry(cache, entry, nullptr, 0, 0, &got, ret);
	return r == 0 && entry->chunks != CACHE_WHOLE ? -ENOENT : r;
}

bool block_cache_head(struct block_cache *cache, const char *key, struct block_head *ret)
{
	const struct hash id = hash_of(key, strlen(key));
	int r = -EAGAIN;

	mutex_lock(&cache->lock);
	while (r == -EAGAIN)
		r = find_head(cache, &id, ret);
	mutex_unlock(&cache->lock);
	return r == 0;
}

int block_cache_keys(struct block_cache *cache, const char *prefix, block_cache_key_fn *fn,
		     void *arg)
{
	const struct cache_entry *entry = nullptr;
	char text[BLOCK_KEY_MAX + 1];
	struct block_key key = {};

	(void)snprintf(text, sizeof(text), "%.*s", (int)strcspn(prefix, "+"), prefix);
	int r = block_key_parse(text, &key);
	const struct cache_block block = {key.segment, key.position};
	mutex_lock(&cache->lock);
	while (r == 0 && (entry = cache_table_next_of(&cache->table, &block, entry)))
		if (entry->chunks == CACHE_WHOLE &&
		    strncmp(cache_entry_key(entry, text), prefix, strlen(prefix)) == 0)
			r = fn(arg, text, entry->size);
	mutex_unlock(&cache->lock);
	return r;
}

void block_cache_status(struct block_cache *cache, struct block_cache_status *ret)
{
	mutex_lock(&cache->lock);
	const uint64_t pinned = cache->table.lists[CACHE_PINNED].bytes - cache->table.surplus;
	*ret = (struct block_cache_status){
		.hits = cache->hits,
		.misses = cache->misses,
		.evictions = cache->evictions,
		.damaged = cache->damaged,
		.blocks = cache->table.by_id.count,
		.bytes = cache_table_size(&cache->table) + cache->reserved + pinned,
		.pinned = pinned,
		.size_max = cache->table.size_max,
		.read_ahead = cache->read_ahead,
		.from_peers = atomic_load(&cache->from_peers),
	};
	mutex_unlock(&cache->lock);
}

/* ---- Opening and closing ---- */

static void conds_init(struct block_cache *cache)
{
	mutex_init(&cache->lock, "cloud.block_cache");
	cond_init_monotonic(&cache->changed);
	cond_init_monotonic(&cache->work);
}

/* If the remote is ENCODED, the codec holds a second buffer for each fetch. */
static unsigned count_buffers(uint64_t block_size, bool encoded)
{
	const uint64_t share = memory_available() / CACHE_MEMORY_PART / (encoded ? 2 : 1);
	const uint64_t size = share > 0 && share < CACHE_BUFFERS_SIZE ? share : CACHE_BUFFERS_SIZE;
	const uint64_t count = block_size ? size / block_size : 0;

	if (count < CACHE_BUFFERS_MIN)
		return CACHE_BUFFERS_MIN;
	return count < CACHE_BUFFERS_MAX ? (unsigned)count : CACHE_BUFFERS_MAX;
}

/* The buffers grow to less than half of the cache, so that prefetches do not evict each other. */
static void init_concurrency(struct block_cache *cache, uint64_t size_max, bool encoded,
			     unsigned fixed)
{
	const unsigned min = cache->threads_max < CACHE_FETCHES_MIN ? cache->threads_max
								    : CACHE_FETCHES_MIN;
	const unsigned wanted = fixed > 0 && fixed < CLOUD_TRANSFERS_MAX ? fixed
									 : CLOUD_TRANSFERS_MAX;
	unsigned max = min;

	while (max < wanted &&
	       (cache->buffers_max + max + 1 - min) * cache->block_size < size_max / 2)
		max++;
	const struct concurrency_options options = {
		.min = fixed > 0 ? max : min,
		.max = max,
		.transfer_size = cache->block_size * (encoded ? 2 : 1),
		.memory_available = memory_available,
	};
	cache->fetches_min = min;
	concurrency_init(&cache->concurrency, &options);
}

static void cache_free(struct block_cache *cache)
{
	concurrency_done(&cache->concurrency);
	cache_table_done(&cache->table);
	free(cache->pins);
	(void)pthread_cond_destroy(&cache->work);
	(void)pthread_cond_destroy(&cache->changed);
	mutex_done(&cache->lock);
	fd_close(&cache->lent_fd);
	fd_close(&cache->store_fd);
	fd_close(&cache->dir_fd);
	free(cache);
}

int block_cache_open(const struct block_cache_options *options, struct block_store *below,
		     struct reterr *err, struct block_cache **ret)
{
	struct block_store_status remote;
	struct block_cache *cache = calloc(1, sizeof(*cache));
	if (!cache)
		return reterr_set(err, -ENOMEM, "out of memory for the cache");
	block_store_status(below, &remote);
	cache->below = below;
	cache->clock = options->clock ? options->clock : clock_system();
	cache->dir_fd = cache->store_fd = cache->lent_fd = -1;
	(void)snprintf(cache->name, sizeof(cache->name), "server_%s", options->server);
	cache->block_size = options->block_size;
	cache->chunk_size = (uint32_t)chunk_size_of(options->block_size);
	cache->budget = options->budget;
	cache->is_removed = options->is_removed;
	cache->budget_arg = options->budget_arg;
	cache->buffers_max = count_buffers(options->block_size, remote.encoded);
	cache->threads_max = cache->buffers_max - CACHE_BUFFERS_ASKED < CACHE_THREADS_MAX
				     ? cache->buffers_max - CACHE_BUFFERS_ASKED
				     : CACHE_THREADS_MAX;
	conds_init(cache);
	uint64_t size_max = options->size_max ? options->size_max : SIZE_MAX_DEFAULT;
	if (options->temporary)
		size_max = cache_make_temporary(cache, options->dir, size_max);
	init_concurrency(cache, size_max, remote.encoded, options->transfers);
	int r = cache_table_init(&cache->table, size_max);
	if (r < 0)
		(void)reterr_set(err, r, "out of memory for the cache");
	else
		r = cache_load(cache, options->dir, options->lent, err);
	if (r == 0 && (r = cache_upkeep_start(cache)) < 0)
		(void)reterr_set(err, r, "cannot start the cache: %s", strerror(-r));
	if (r < 0) {
		cache_free(cache);
		return r;
	}
	*ret = cache;
	return 0;
}

void block_cache_stop(struct block_cache *cache)
{
	mutex_lock(&cache->lock);
	cache->stopped = true;
	(void)pthread_cond_broadcast(&cache->changed);
	(void)pthread_cond_broadcast(&cache->work);
	mutex_unlock(&cache->lock);
}

void block_cache_close(struct block_cache *cache)
{
	if (!cache)
		return;
	block_cache_stop(cache);
	cache_fetches_done(cache);
	cache_upkeep_stop(cache);
	cache_free(cache);
}
