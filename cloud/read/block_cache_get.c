/*
 * The request of a fetch: to the peers, or to the remote within the limit on its bandwidth.
 *
 * Under a limit, requests take turns. Those that a reader waits for go first, and then the oldest.
 */
#include <errno.h>

#include "base/clock.h"
#include "base/cond.h"
#include "cloud/backend/block_key.h"
#include "cloud/backend/chunk_sums.h"
#include "cloud/backend/pace.h"
#include "cloud/read/block_cache.h"

/* ---- Bandwidth ---- */

void block_cache_set_bandwidth(struct block_cache *cache, uint64_t bandwidth)
{
	mutex_lock(&cache->lock);
	if (bandwidth != cache->bandwidth)
		cache->free_us = 0;
	cache->bandwidth = bandwidth;
	(void)pthread_cond_broadcast(&cache->changed);
	mutex_unlock(&cache->lock);
}

/* The list has the newest fetch first, and holds one reference to each. */
static const struct fetch *next_in_turn(const struct block_cache *cache)
{
	const struct fetch *next = NULL;

	for (const struct fetch *fetch = cache->fetches; fetch; fetch = fetch->next)
		if (fetch->state == FETCH_PACED && (!next || next->refs == 1 || fetch->refs > 1))
			next = fetch;
	return next;
}

/* Waits until FETCH may download SIZE bytes, and charges them. False if the cache was stopped. */
static bool await_turn(struct block_cache *cache, struct fetch *fetch, uint64_t size)
{
	mutex_lock(&cache->lock);
	fetch->state = FETCH_PACED;
	while (cache->bandwidth > 0 && !cache->stopped) {
		const uint64_t now_ms = clock_now_ms(), free_ms = cache->free_us / 1000;
		if (now_ms < free_ms) {
			const struct timespec deadline = cond_deadline(free_ms - now_ms);
			(void)cond_timedwait(&cache->changed, &cache->lock, &deadline);
		} else if (next_in_turn(cache) != fetch) {
			cond_wait(&cache->changed, &cache->lock);
		} else {
			(void)pace_reserve(&cache->free_us, 1000 * now_ms, size, cache->bandwidth);
			(void)pthread_cond_broadcast(&cache->changed);
			break;
		}
	}
	fetch->state = FETCH_RUNNING;
	const bool goes_on = !cache->stopped;
	mutex_unlock(&cache->lock);
	return goes_on;
}

/* For SIZE bytes that were charged, but not downloaded. The end of the fetch wakes the others. */
static void refund(struct block_cache *cache, uint64_t size)
{
	mutex_lock(&cache->lock);
	const uint64_t unused_us = pace_duration_us(size, cache->bandwidth);
	cache->free_us -= unused_us < cache->free_us ? unused_us : cache->free_us;
	mutex_unlock(&cache->lock);
}

/* ---- Requests ---- */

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

static uint64_t expected_size(const struct block_cache *cache, const struct fetch *fetch)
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
	const uint64_t expected = expected_size(cache, fetch);

	if (cache_get_from_peers(cache, fetch, buffer, (size_t)expected))
		return 0;
	if (!await_turn(cache, fetch, expected))
		return cache_fail_stopped(&fetch->err);
	const int r = (fetch->partial ? get_chunks : get_whole)(cache, fetch, buffer);
	if (r < 0 && r != -EBADMSG)
		refund(cache, expected);
	else if (r == 0 && fetch->file.head.size < expected)
		refund(cache, expected - fetch->file.head.size);
	return r;
}
