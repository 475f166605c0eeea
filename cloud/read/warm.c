/* Brings bytes onto the cache's disk ahead of their use, whatever its admission policy says. */
#include <errno.h>
#include <string.h>

#include "cloud/read/block_cache.h"
#include "cloud/read/block_cache_ranges.h"
#include "cloud/read/reader.h"

/* Attempts before a race with the uploader is taken for a missing object. */
constexpr int ROUNDS = 4;

/* The CHUNKS of an object, or CACHE_WHOLE. */
struct wanted {
	struct cache_object object;
	struct hash id;
	uint32_t chunks;
};

/* Temporarily releases the lock. */
static uint32_t missing_of(struct block_cache *cache, const struct wanted *wanted)
{
	const struct cache_entry *entry;

	while ((entry = cache_table_find(&cache->table, &wanted->id)) && entry->busy)
		cond_wait(&cache->changed, &cache->lock);
	return wanted->chunks & ~cache_chunks_on_disk(cache, &wanted->id, wanted->object.size);
}

/*
 * Joins or starts the fetch of the first MISSING chunk, and writes it. Results as cache_fetch_await().
 * Temporarily releases the lock.
 */
static int fetch_and_keep(struct block_cache *cache, const struct wanted *wanted, uint32_t missing,
			  struct reterr *err)
{
	struct fetch *fetch =
		wanted->chunks == CACHE_WHOLE
			? cache_fetch_of_whole(cache, &wanted->id, wanted->object.key)
			: cache_fetch_of_chunks(cache, &wanted->id, &wanted->object, missing);

	if (!fetch)
		return reterr_set(err, -ENOMEM, "cannot fetch %s: out of memory",
				  wanted->object.key);
	fetch->refs++;
	fetch->warm = true;
	const int r = cache_fetch_await(cache, fetch, err);
	while (fetch->writing)
		cond_wait(&cache->changed, &cache->lock);
	if (r == 0 && missing_of(cache, wanted) & missing & -missing) {
		fetch->unwritten = false;
		(void)cache_keep(cache, fetch); /* the caller looks at the entry */
	}
	cache_fetch_unref(cache, fetch);
	return r;
}

static int warm_chunks(struct block_cache *cache, const struct wanted *wanted, struct reterr *err)
{
	unsigned setbacks = 0;
	int r = 0;

	mutex_lock(&cache->lock);
	for (uint32_t missing = missing_of(cache, wanted), left; r == 0 && missing;
	     missing = left) {
		r = fetch_and_keep(cache, wanted, missing, err);
		left = missing_of(cache, wanted);
		/* One setback is no lack of space: the earlier chunks were lent, or just evicted. */
		if (r == 0 && left >= missing && ++setbacks > 1)
			r = reterr_set(err, -ENOSPC, "cannot cache %s: %s", wanted->object.key,
				       strerror(cache->unwritten < 0 ? -cache->unwritten : ENOSPC));
	}
	mutex_unlock(&cache->lock);
	return r;
}

/* Warms [FROM, TO) of an OBJECT of SIZE bytes, or all of it if those chunks cannot be verified. */
static int warm_object(struct cloud_reader *reader, const struct block_key *object, uint64_t size,
		       uint64_t from, uint64_t to, struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];
	struct wanted wanted = {.object = {.key = block_key_format(object, key), .size = size}};
	struct reterr why = {};

	wanted.id = hash_of(key, strlen(key));
	if (size != UINT64_MAX && reader_has_chunks(reader, size)) {
		wanted.chunks = cache_chunks_between(reader->cache, from, to);
		const int r = warm_chunks(reader->cache, &wanted, &why);
		if (r != CHUNK_UNVERIFIED && r != -EBADMSG)
			return r < 0 ? reterr_set(err, r, "%s", why.text) : 0;
	}
	wanted.chunks = CACHE_WHOLE;
	return warm_chunks(reader->cache, &wanted, err);
}

/* Warms the deltas that have bytes from LOCATION up to END in its block. */
static int warm_tail(struct cloud_reader *reader, const struct location *location, uint64_t end,
		     struct reterr *err)
{
	struct tail *tail;

	int r = tail_list(reader, location, &tail, err);
	if (r < 0)
		return r;
	r = tail->count ? 0 : -ENOENT;
	for (size_t i = 0; r == 0 && i < tail->count; i++) {
		const struct block_key delta = tail_delta_object(tail, &tail->deltas[i]);
		const uint64_t from = location->offset > delta.from ? location->offset : delta.from;
		const uint64_t to = end < delta.to ? end : delta.to;
		if (from < to)
			r = warm_object(reader, &delta, delta.to - delta.from, from - delta.from,
					to - delta.from, err);
	}
	if (r < 0)
		tail_forget(reader, location);
	tail_unref(reader, tail);
	return r;
}

static void promote(struct block_cache *cache, const struct cache_block *block)
{
	struct cache_entry *entry = nullptr;

	mutex_lock(&cache->lock);
	while ((entry = cache_table_next_of(&cache->table, block, entry)))
		cache_table_promote(&cache->table, entry);
	mutex_unlock(&cache->lock);
}

int cloud_reader_warm(struct remote_reader *base, const struct uuid *segment, uint64_t offset,
		      uint64_t size, struct reterr *err)
{
	struct cloud_reader *reader = (struct cloud_reader *)base;
	const uint64_t from = offset % reader->block_size, position = offset - from;
	const struct location location = {.segment = segment, .position = position, .offset = from};
	const struct block_key block = {
		.kind = BLOCK_KEY_BLOCK, .segment = *segment, .position = position};
	const uint64_t length = reader_block_length(reader, segment, position);
	const uint64_t limit = length < reader->block_size ? length : reader->block_size;
	char key[BLOCK_KEY_MAX + 1];

	if (from >= limit)
		return 0;
	const uint64_t to = size < limit - from ? from + size : limit;
	block_cache_verify(reader->cache, segment, offset, position + to);
	int r = block_cache_held(reader->cache, segment, offset, position + to) == to - from
			? 0
			: -ENOENT;
	for (unsigned round = 0; r == -ENOENT && round < ROUNDS; round++) {
		r = warm_object(reader, &block, length, from, to, err);
		if (r == -ENOENT)
			r = warm_tail(reader, &location, to, err);
		else if (r == 0) /* reads would still ask the remote for the deltas */
			tail_forget(reader, &location);
	}
	if (r == -ENOENT)
		return reterr_set(err, r, "block %s and its deltas are missing",
				  block_key_format(&block, key));
	if (r < 0)
		return reader_fail(err, r);
	promote(reader->cache, &(struct cache_block){*segment, position});
	return 0;
}
