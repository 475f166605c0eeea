/* Brings blocks onto the cache's disk ahead of their use, whatever its admission policy says. */
#include <errno.h>
#include <string.h>

#include "cloud/read/block_cache.h"
#include "cloud/read/reader.h"

/* Attempts before a race with the uploader is taken for a missing object. */
enum { ROUNDS = 4 };

/* Joins or starts the fetch of KEY, and writes it. Temporarily releases the lock. */
static int fetch_and_keep(struct block_cache *cache, const struct hash *id, const char *key,
			  struct reterr *err)
{
	struct fetch *fetch = cache_fetch_find(cache, id);
	const bool run = !fetch || fetch->state == FETCH_QUEUED;

	if (fetch && run)
		cache_fetch_take(cache, fetch);
	if (!fetch)
		fetch = cache_fetch_new(cache, id, key, NULL);
	if (!fetch)
		return reterr_set(err, -ENOMEM, "cannot fetch %s: out of memory", key);
	fetch->refs++;
	fetch->warm = true;
	if (run)
		cache_fetch_run(cache, fetch);
	while ((fetch->state != FETCH_DONE || fetch->writing) && !cache->stopped)
		cond_wait(&cache->changed, &cache->lock);
	int r = cache->stopped ? reterr_set(err, -ECANCELED, "the cache was stopped") : fetch->r;
	if (r < 0 && !cache->stopped && err)
		*err = fetch->err;
	if (r == 0 && cache_fetch_find(cache, id) == fetch &&
	    !cache_table_find(&cache->table, id)) {
		fetch->unwritten = false;
		(void)!cache_keep(cache, fetch); /* the caller looks for the entry */
	}
	cache_fetch_unref(cache, fetch);
	return r;
}

static int warm_object(struct block_cache *cache, const char *key, struct reterr *err)
{
	const struct hash id = hash_of(key, strlen(key));

	mutex_lock(&cache->lock);
	struct cache_entry *entry = cache_table_find(&cache->table, &id);
	while (entry && entry->busy) {
		cond_wait(&cache->changed, &cache->lock);
		entry = cache_table_find(&cache->table, &id);
	}
	int r = entry ? 0 : fetch_and_keep(cache, &id, key, err);
	entry = cache_table_find(&cache->table, &id);
	if (r == 0 && entry)
		cache_table_promote(&cache->table, entry);
	else if (r == 0)
		r = reterr_set(err, -ENOSPC, "cannot cache %s: %s", key,
			       strerror(cache->unwritten < 0 ? -cache->unwritten : ENOSPC));
	mutex_unlock(&cache->lock);
	return r;
}

/* Consumes the reference to TAIL. */
static int warm_tail(struct cloud_reader *reader, struct tail *tail, struct reterr *err)
{
	struct block_key delta = {
		.kind = BLOCK_KEY_DELTA, .segment = tail->segment, .position = tail->position};
	char key[BLOCK_KEY_MAX + 1];
	int r = tail->count ? 0 : -ENOENT;

	for (size_t i = 0; r == 0 && i < tail->count; i++) {
		delta.from = tail->deltas[i].from;
		delta.to = tail->deltas[i].to;
		r = warm_object(reader->cache, block_key_format(&delta, key), err);
	}
	if (r < 0)
		tail_forget(reader, tail);
	tail_unref(reader, tail);
	return r;
}

int cloud_reader_warm(struct remote_reader *base, const struct uuid *segment, uint64_t position,
		      struct reterr *err)
{
	struct cloud_reader *reader = (struct cloud_reader *)base;
	const struct location location = {.segment = segment, .position = position};
	const uint64_t length = reader_block_length(reader, segment, position);
	char key[BLOCK_KEY_MAX + 1];

	(void)block_key_of_block(segment, position, key);
	struct tail *tail = length == UINT64_MAX ? NULL : tail_cached(reader, &location, length);
	int r = tail ? warm_tail(reader, tail, err) : -ENOENT;
	for (unsigned round = 0; r == -ENOENT && round < ROUNDS; round++) {
		r = warm_object(reader->cache, key, err);
		if (r != -ENOENT)
			break;
		r = tail_list(reader, &location, &tail, err);
		if (r == 0)
			r = warm_tail(reader, tail, err);
	}
	if (r == -ENOENT)
		return reterr_set(err, r, "block %s and its deltas are missing", key);
	return r < 0 ? reader_fail(err, r) : 0;
}
