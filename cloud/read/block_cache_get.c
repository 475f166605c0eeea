/* The request of a fetch: to the peers, or to the remote. */
#include <errno.h>

#include "cloud/backend/block_key.h"
#include "cloud/backend/chunk_sums.h"
#include "cloud/backend/limiting.h"
#include "cloud/read/block_cache.h"

static int get_chunks(struct block_cache *cache, struct fetch *fetch, void *buffer)
{
	const uint64_t chunk = cache->chunk_size;
	/* Checksums cover whole chunks, and the object may be longer than the reader knows. */
	const uint64_t whole = (fetch->size + chunk - 1) / chunk * chunk;
	const uint64_t rest = cache->block_size - fetch->from;
	struct block_store_status status;
	struct chunk_sums sums;
	size_t got = 0;

	const int r = block_store_get_chunks(cache->below, fetch->file.key, buffer,
					     (size_t)(whole < rest ? whole : rest), fetch->from,
					     &got, &sums, &fetch->err);
	if (r < 0)
		return r;
	block_store_status(cache->below, &status);
	const bool summed = !status.encoded && sums.text[0];
	if (got < fetch->size || (summed && !chunk_sums_match(&sums, buffer, got, fetch->from)))
		return reterr_set(&fetch->err, -EBADMSG, "a chunk of %s is damaged",
				  fetch->file.key);
	fetch->unverified = !status.encoded && !summed;
	return 0;
}

static int get_whole(struct block_cache *cache, struct fetch *fetch, void *buffer)
{
	struct block_head *head = &fetch->file.head;
	const struct concurrency_flight flight =
		concurrency_begin(&cache->concurrency, cache->clock->now_ms(cache->clock));

	const int r = block_store_get(cache->below, fetch->file.key, buffer,
				      (size_t)cache->block_size, head, &fetch->err);
	concurrency_end(&cache->concurrency, &flight,
			concurrency_outcome_of(r, head->size == cache->block_size),
			cache->clock->now_ms(cache->clock));
	if (r == 0 && head->first_frame >= head->size)
		head->first_frame = BLOCK_NO_FRAME;
	return r;
}

uint64_t cache_expected_size(const struct block_cache *cache, const struct fetch *fetch)
{
	struct block_key key;

	if (fetch->partial)
		return fetch->size;
	if (block_key_parse(fetch->file.key, &key) == 0 && key.kind == BLOCK_KEY_DELTA)
		return key.to - key.from;
	return cache->block_size;
}

int cache_get(struct block_cache *cache, struct fetch *fetch, void *buffer)
{
	if (cache_get_from_peers(cache, fetch, buffer, (size_t)cache_expected_size(cache, fetch)))
		return 0;
	limiting_yield(&fetch->awaited);
	const int r = (fetch->partial ? get_chunks : get_whole)(cache, fetch, buffer);
	limiting_yield(nullptr);
	return r;
}
