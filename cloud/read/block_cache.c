/* The on-disk cache of remote objects: opening, the read path, and status. */
#include "cloud/read/block_cache.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/cond.h"
#include "base/fd.h"
#include "base/memory.h"
#include "cloud/backend/block_key.h"
#include "cloud/backend/chunk_sums.h"

#define SIZE_MAX_DEFAULT ((uint64_t)500 * 1000 * 1000)

static int stopped(struct reterr *err)
{
	return reterr_set(err, -ECANCELED, "the cache was stopped");
}

/* ---- Reading ---- */

struct request {
	struct hash id;
	const char *key;
	const struct cache_chunk *chunk; /* NULL: KEY is an object of the remote */
	void *data;
	size_t size;
	uint64_t offset;
	size_t *ret;
	struct block_head *ret_head;
};

/* Copies from a completed fetch. The caller holds a reference, but not the lock. */
static int read_fetch(const struct fetch *fetch, const struct request *request, struct reterr *err)
{
	if (fetch->r < 0) {
		if (err)
			*err = fetch->err;
		return fetch->r;
	}
	const struct block_head *head = &fetch->file.head;
	size_t size = 0;
	if (request->offset < head->size) {
		uint64_t rest = head->size - request->offset;
		size = request->size < rest ? request->size : (size_t)rest;
		memcpy(request->data, (const uint8_t *)fetch->buffer + request->offset, size);
	}
	*request->ret = size;
	if (request->ret_head)
		*request->ret_head = *head;
	return fetch->unverified ? CHUNK_UNVERIFIED : 0;
}

/* Temporarily releases the lock. */
static int join_fetch(struct block_cache *cache, struct fetch *fetch, const struct request *request,
		      struct reterr *err)
{
	fetch->refs++;
	if (fetch->state == FETCH_QUEUED) {
		cache_fetch_take(cache, fetch);
		cache_fetch_run(cache, fetch);
	}
	while (fetch->state != FETCH_DONE && !cache->stopped)
		cond_wait(&cache->changed, &cache->lock);
	int r;
	if (fetch->state == FETCH_DONE) {
		cache_fetch_touch(cache, fetch, request->offset, request->size);
		mutex_unlock(&cache->lock);
		r = read_fetch(fetch, request, err);
		mutex_lock(&cache->lock);
	} else {
		r = stopped(err);
	}
	cache_fetch_unref(cache, fetch);
	return r;
}

/* One lookup. Temporarily releases the lock. -EAGAIN repeat it; other results are final. */
static int attempt(struct block_cache *cache, const struct request *request, bool *again,
		   struct reterr *err)
{
	*again = false;
	if (cache->stopped)
		return stopped(err);
	/* Prefer a fetch: its bytes are in memory while they are written to disk. */
	struct fetch *fetch = cache_fetch_find(cache, &request->id);
	if (!fetch) {
		struct cache_entry *entry = cache_table_find(&cache->table, &request->id);
		if (entry) {
			int r = cache_read_entry(cache, entry, request->data, request->size,
						 request->offset, request->ret, request->ret_head);
			*again = r == -EAGAIN;
			cache->hits += r == 0;
			return r < 0 && !*again
				       ? reterr_set(err, r, "cannot read %s in the cache: %s",
						    request->key, strerror(-r))
				       : r;
		}
		fetch = cache_fetch_new(cache, &request->id, request->key, request->chunk);
		if (!fetch)
			return reterr_set(err, -ENOMEM, "cannot fetch %s: out of memory",
					  request->key);
		cache->misses++;
		fetch->refs++;
		cache_fetch_run(cache, fetch);
		int r = join_fetch(cache, fetch, request, err);
		cache_fetch_unref(cache, fetch);
		return r;
	}
	cache->misses += fetch->state == FETCH_QUEUED;
	cache->hits += fetch->state != FETCH_QUEUED;
	int r = join_fetch(cache, fetch, request, err);
	/* A delta can have the key of a chunk. */
	*again = r == CHUNK_UNVERIFIED && !request->chunk;
	return r;
}

static int serve(struct block_cache *cache, const struct request *request, struct reterr *err)
{
	int r = -EAGAIN;
	bool again = true;
	mutex_lock(&cache->lock);
	while (again)
		r = attempt(cache, request, &again, err);
	mutex_unlock(&cache->lock);
	return r;
}

int block_cache_read(struct block_cache *cache, const char *key, void *data, size_t size,
		     uint64_t offset, size_t *ret, struct block_head *ret_head, struct reterr *err)
{
	if (block_check_key(key, err) < 0)
		return -EINVAL;
	const struct request request = {
		.id = hash_of(key, strlen(key)),
		.key = key,
		.data = data,
		.size = size,
		.offset = offset,
		.ret = ret,
		.ret_head = ret_head,
	};
	return serve(cache, &request, err);
}

int block_cache_read_chunk(struct block_cache *cache, const struct cache_chunk *chunk, void *data,
			   size_t size, uint64_t offset, struct reterr *err)
{
	size_t got = 0;
	const struct request request = {
		.id = hash_of(chunk->key, strlen(chunk->key)),
		.key = chunk->key,
		.chunk = chunk,
		.data = data,
		.size = size,
		.offset = offset,
		.ret = &got,
	};
	int r = serve(cache, &request, err);
	return r >= 0 && got < size ? reterr_set(err, -EBADMSG, "%s is too short", chunk->key) : r;
}

int block_cache_peek(struct block_cache *cache, const char *key, void *data, size_t size,
		     uint64_t offset, size_t *ret)
{
	const struct request request = {.id = hash_of(key, strlen(key)),
					.key = key,
					.data = data,
					.size = size,
					.offset = offset,
					.ret = ret};
	int r = -ENOENT;
	bool again = true;
	mutex_lock(&cache->lock);
	while (again) {
		const struct fetch *fetch = cache_fetch_find(cache, &request.id);
		again = fetch ? fetch->state == FETCH_DONE
			      : cache_table_find(&cache->table, &request.id) != NULL;
		r = again ? attempt(cache, &request, &again, NULL) : -ENOENT;
	}
	mutex_unlock(&cache->lock);
	return r;
}

static void want(struct block_cache *cache, const char *key, const struct cache_chunk *chunk)
{
	struct hash id = hash_of(key, strlen(key));
	mutex_lock(&cache->lock);
	bool room = !cache->stopped && cache->threads_max > 0 &&
		    cache->queue_count < CACHE_QUEUE_MAX && !cache_table_find(&cache->table, &id) &&
		    !cache_fetch_find(cache, &id);
	struct fetch *fetch = room ? cache_fetch_new(cache, &id, key, chunk) : NULL;
	if (fetch) {
		fetch->state = FETCH_QUEUED;
		fetch->ahead = true;
		cache->queue[cache->queue_count++] = fetch;
		cache_wake(cache);
	}
	mutex_unlock(&cache->lock);
}

void block_cache_want(struct block_cache *cache, const char *key)
{
	if (block_key_parse(key, NULL) == 0)
		want(cache, key, NULL);
}

void block_cache_want_chunk(struct block_cache *cache, const struct cache_chunk *chunk)
{
	want(cache, chunk->key, chunk);
}

/* ---- Queries ---- */

bool block_cache_is_coming(struct block_cache *cache, const char *key)
{
	struct hash id = hash_of(key, strlen(key));
	mutex_lock(&cache->lock);
	bool coming = cache_fetch_find(cache, &id) != NULL;
	mutex_unlock(&cache->lock);
	return coming;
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
	const int r = cache_read_entry(cache, entry, NULL, 0, 0, &got, ret);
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
	const struct cache_entry *entry = NULL;
	char text[BLOCK_KEY_MAX + 1];
	struct block_key key = {0};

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
	const uint64_t pinned = cache->table.lists[CACHE_PINNED].bytes;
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
	(void)pthread_cond_init(&cache->changed, NULL);
	cond_init_monotonic(&cache->work);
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
	uint64_t buffers = options->block_size ? CACHE_BUFFERS_SIZE / options->block_size : 0;
	if (buffers < CACHE_BUFFERS_MIN)
		buffers = CACHE_BUFFERS_MIN;
	block_store_status(below, &remote);
	const unsigned most = remote.encoded ? CACHE_BUFFERS_MAX_ENCODED : CACHE_BUFFERS_MAX;
	if (buffers > most)
		buffers = most;
	cache->below = below;
	cache->clock = options->clock ? options->clock : clock_system();
	cache->dir_fd = cache->lent_fd = -1;
	(void)snprintf(cache->name, sizeof(cache->name), "server_%s", options->server);
	cache->block_size = options->block_size;
	cache->chunk_size = (uint32_t)chunk_size_of(options->block_size);
	cache->budget = options->budget;
	cache->budget_arg = options->budget_arg;
	cache->buffers_max = (unsigned)buffers;
	cache->keep_all = options->keep_all;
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

int block_cache_close(struct block_cache *cache)
{
	if (!cache)
		return 0;
	block_cache_stop(cache);
	cache_fetches_done(cache);
	cache_upkeep_stop(cache);
	int r = cache->unwritten < 0 ? cache->unwritten : cache->evictions > 0 ? -ENOSPC : 0;
	r = cache->keep_all ? r : 0;
	cache_free(cache);
	return r;
}
