/*
 * Fetches into the block cache: their life cycle, the buffer pool, and the prefetch workers.
 *
 * A fetch holds a buffer until its last reader has copied the bytes. There are at least two more
 * buffers than prefetches, so prefetching never starves a demand read. If other work holds them all,
 * a small read takes one beyond the limit.
 *
 * Readers do not wait for the cache's disk: a large block is parked in memory while a worker writes
 * it. A write occupies its buffer, so few blocks at a time are written at their first read. If buffers
 * run out, blocks that were read in full are dropped unwritten. Failing that, the thread that needs a
 * buffer writes one out itself.
 */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>

#include "base/clock.h"
#include "base/invariant.h"
#include "cloud/backend/limiting.h"
#include "cloud/read/block_cache.h"

constexpr int IDLE_BUFFERS = 2; /* kept while no buffer is in use */

/* Which parked fetches to write. Each includes the one before. */
enum keep { KEEP_NEEDED, KEEP_WORTH, KEEP_ALL };

static bool unpark(struct block_cache *cache);
static bool keep_parked(struct block_cache *cache, enum keep which);

/* ---- Buffers ---- */

static void buffer_unmap(struct block_cache *cache, void *buffer)
{
	(void)munmap(buffer, (size_t)cache->block_size);
}

static bool may_exceed_buffers(const struct block_cache *cache, const struct fetch *fetch)
{
	return cache->buffers_extra < CACHE_BUFFERS_ASKED && atomic_load(&fetch->awaited) &&
	       cache_expected_size(cache, fetch) <= LIMITING_SMALL_SIZE;
}

/* Temporarily releases the lock. nullptr: stopped, or no memory. */
static void *buffer_take(struct block_cache *cache, struct fetch *fetch)
{
	while (cache->idle_count == 0 && cache->buffers_used >= cache_buffers_limit(cache) &&
	       !cache->stopped && !fetch->extra) {
		if (unpark(cache) || keep_parked(cache, KEEP_ALL))
			continue;
		fetch->extra = may_exceed_buffers(cache, fetch);
		if (!fetch->extra)
			cond_wait(&cache->changed, &cache->lock);
	}
	if (cache->stopped)
		return nullptr;
	unsigned *used = fetch->extra ? &cache->buffers_extra : &cache->buffers_used;
	(*used)++;
	if (cache->idle_count)
		return cache->idle[--cache->idle_count];
	void *buffer = mmap(nullptr, (size_t)cache->block_size, PROT_READ | PROT_WRITE,
			    MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (buffer == MAP_FAILED) {
		(*used)--;
		return nullptr;
	}
	if (!fetch->partial && !strchr(fetch->file.key, '+')) /* a block, which fills its buffer */
		(void)madvise(buffer, (size_t)cache->block_size, MADV_HUGEPAGE);
	return buffer;
}

static void buffer_give(struct block_cache *cache, void *buffer)
{
	mutex_assert_held(&cache->lock);
	invariant(cache->idle_count < ARRAY_SIZE(cache->idle));
	cache->buffers_used--;
	cache->idle[cache->idle_count++] = buffer;
	/* The limit on fetches is often halved for a trial, and mapping a buffer again is costly. */
	const unsigned most = cache_buffers_limit(cache) + concurrency_limit(&cache->concurrency);
	while (cache->idle_count > 0 && cache->buffers_used + cache->idle_count >
						(cache->buffers_used ? most : IDLE_BUFFERS))
		buffer_unmap(cache, cache->idle[--cache->idle_count]);
	(void)pthread_cond_broadcast(&cache->changed);
}

/* ---- Fetches ---- */

struct fetch *cache_fetch_find(struct block_cache *cache, const struct hash *id)
{
	mutex_assert_held(&cache->lock);
	struct fetch *fetch = cache->fetches;
	while (fetch && (fetch->partial || !hash_equal(&fetch->id, id)))
		fetch = fetch->next;
	return fetch;
}

struct fetch *cache_fetch_new(struct block_cache *cache, const struct hash *id, const char *key)
{
	mutex_assert_held(&cache->lock);
	struct fetch *fetch = calloc(1, sizeof(*fetch));
	if (!fetch)
		return nullptr;
	fetch->id = *id;
	fetch->state = FETCH_NEW;
	fetch->refs = 1; /* the list's */
	(void)snprintf(fetch->file.key, sizeof(fetch->file.key), "%s", key);
	fetch->next = cache->fetches;
	cache->fetches = fetch;
	return fetch;
}

struct fetch *cache_fetch_of_whole(struct block_cache *cache, const struct hash *id,
				   const char *key)
{
	struct fetch *fetch = cache_fetch_find(cache, id);

	return fetch ? fetch : cache_fetch_new(cache, id, key);
}

void cache_fetch_unref(struct block_cache *cache, struct fetch *fetch)
{
	mutex_assert_held(&cache->lock);
	if (--fetch->refs > 0) {
		if (fetch->refs == 1)
			/* a parked fetch may be released now */
			(void)pthread_cond_broadcast(&cache->changed);
		return;
	}
	if (fetch->buffer && fetch->extra) {
		buffer_unmap(cache, fetch->buffer);
		cache->buffers_extra--;
		(void)pthread_cond_broadcast(&cache->changed);
	} else if (fetch->buffer) {
		buffer_give(cache, fetch->buffer);
	}
	free(fetch);
}

/* Unlinks the fetch. The lock is held. */
static void end(struct block_cache *cache, struct fetch *fetch)
{
	mutex_assert_held(&cache->lock);
	struct fetch **at = &cache->fetches;
	while (*at != fetch)
		at = &(*at)->next;
	*at = fetch->next;
	cache_fetch_unref(cache, fetch);
}

/* Whether it is unused, and on disk or not worth writing. The lock is held. */
static bool is_spent(const struct block_cache *cache, const struct fetch *fetch)
{
	mutex_assert_held(&cache->lock);
	return fetch->refs == 1 && (!fetch->unwritten || (fetch->served >= fetch->file.head.size &&
							  !cache_is_needed(cache, fetch)));
}

/* Releases the oldest spent fetch; false if there is none. The lock is held. */
static bool unpark(struct block_cache *cache)
{
	mutex_assert_held(&cache->lock);
	unsigned i = 0;
	while (i < cache->parked_count && !is_spent(cache, cache->parked[i]))
		i++;
	if (i == cache->parked_count)
		return false;
	struct fetch *fetch = cache->parked[i];
	memmove((void *)(cache->parked + i), (void *)(cache->parked + i + 1),
		(--cache->parked_count - i) * sizeof(struct fetch *));
	end(cache, fetch);
	return true;
}

/* The lock is held. PARKED has a slot for every buffer. */
static void park(struct block_cache *cache, struct fetch *fetch)
{
	mutex_assert_held(&cache->lock);
	invariant(cache->parked_count < ARRAY_SIZE(cache->parked));
	cache->parked[cache->parked_count++] = fetch;
	cache->parked_ms = clock_now_ms();
	cache_wake(cache); /* a worker must release it later */
}

static struct fetch *find_unkept(const struct block_cache *cache, enum keep which)
{
	for (unsigned i = 0; i < cache->parked_count; i++) {
		struct fetch *fetch = cache->parked[i];
		if (fetch->unwritten && (which == KEEP_ALL || cache_is_needed(cache, fetch) ||
					 (which == KEEP_WORTH && cache_is_worth(cache, fetch))))
			return fetch;
	}
	return nullptr;
}

/* Writes the oldest such fetch to disk; false if there is none. Temporarily releases the lock. */
static bool keep_parked(struct block_cache *cache, enum keep which)
{
	struct fetch *fetch = find_unkept(cache, which);
	if (!fetch)
		return false;
	fetch->unwritten = false;
	fetch->refs++;
	cache->disk_writers++;
	(void)cache_keep(cache, fetch); /* a full disk does not fail the read */
	cache->disk_writers--;
	cache_fetch_unref(cache, fetch);
	(void)pthread_cond_broadcast(&cache->changed); /* it can go now */
	return true;
}

bool cache_may_queue(const struct block_cache *cache, bool urgent)
{
	return !cache->stopped &&
	       cache->queue_count < (urgent ? CACHE_QUEUE_MAX : CACHE_QUEUE_AHEAD_MAX);
}

void cache_fetch_queue(struct block_cache *cache, struct fetch *fetch, bool urgent)
{
	mutex_assert_held(&cache->lock);
	invariant(fetch->state == FETCH_NEW && cache->queue_count < CACHE_QUEUE_MAX);
	size_t i = cache->queue_count++;
	for (; urgent && i > 0 && !cache->queue[i - 1]->urgent; i--)
		cache->queue[i] = cache->queue[i - 1];
	cache->queue[i] = fetch;
	fetch->state = FETCH_QUEUED;
	fetch->urgent = urgent;
	atomic_store(&fetch->awaited, urgent);
	cache->misses += urgent;
	cache_wake(cache);
}

static void dequeue(struct block_cache *cache, const struct fetch *fetch)
{
	mutex_assert_held(&cache->lock);
	size_t i = 0;
	while (cache->queue[i] != fetch)
		i++;
	memmove((void *)(cache->queue + i), (void *)(cache->queue + i + 1),
		(--cache->queue_count - i) * sizeof(struct fetch *));
}

/* Whether a completed fetch is parked, and written in the background. */
static bool is_large(const struct fetch *fetch)
{
	return !fetch->partial && fetch->file.head.size >= CACHE_FILE_DIRECT_MIN;
}

/*
 * Performs a NEW or QUEUED fetch, and writes chunks or a small object to disk. AHEAD: no reader needs
 * it yet. Temporarily releases the lock.
 */
static void run(struct block_cache *cache, struct fetch *fetch, bool ahead)
{
	int r;

	if (fetch->state == FETCH_QUEUED)
		dequeue(cache, fetch);
	fetch->state = FETCH_RUNNING;
	void *buffer = buffer_take(cache, fetch);
	if (buffer) {
		mutex_unlock(&cache->lock);
		r = cache_get(cache, fetch, buffer);
		mutex_lock(&cache->lock);
		fetch->buffer = buffer;
	} else {
		r = cache->stopped ? cache_fail_stopped(&fetch->err)
				   : reterr_set(&fetch->err, -ENOMEM,
						"cannot fetch a block: out of memory");
	}
	fetch->r = r;
	fetch->state = FETCH_DONE;
	cache->read_ahead += ahead && r == 0;
	(void)pthread_cond_broadcast(&cache->changed);
	fetch->unwritten = r == 0 && is_large(fetch);
	if (r == 0 && (fetch->unwritten || fetch->unverified || !cache_keep(cache, fetch)))
		park(cache, fetch);
	else
		end(cache, fetch);
}

static bool is_unstarted(const struct fetch *fetch)
{
	return fetch->state == FETCH_NEW || fetch->state == FETCH_QUEUED;
}

int cache_fetch_await(struct block_cache *cache, struct fetch *fetch, struct reterr *err)
{
	if (is_unstarted(fetch))
		run(cache, fetch, false);
	while (fetch->state != FETCH_DONE && !cache->stopped)
		cond_wait(&cache->changed, &cache->lock);
	if (fetch->state != FETCH_DONE)
		return cache_fail_stopped(err);
	/* As if the reader had run it: peers and reports see its bytes once the read returns. */
	while (fetch->urgent && fetch->writing && !is_large(fetch) && !cache->stopped)
		cond_wait(&cache->changed, &cache->lock);
	if (fetch->r < 0 && err)
		*err = fetch->err;
	return fetch->r == 0 && fetch->unverified ? CHUNK_UNVERIFIED : fetch->r;
}

int cache_fetch_read(struct block_cache *cache, struct fetch *fetch, void *data, size_t size,
		     uint64_t offset, size_t *ret, struct block_head *ret_head, struct reterr *err)
{
	cache->misses += is_unstarted(fetch) && !fetch->urgent;
	cache->hits += !is_unstarted(fetch);
	fetch->refs++;
	atomic_store(&fetch->awaited, true);
	const int r = cache_fetch_await(cache, fetch, err);
	if (r >= 0) {
		const uint64_t to = fetch->partial ? fetch->from + fetch->size
						   : fetch->file.head.size;
		const uint64_t rest = offset < to ? to - offset : 0;
		*ret = size < rest ? size : (size_t)rest;
		if (ret_head)
			*ret_head = fetch->file.head;
		fetch->served += *ret;
		cache_note_read(cache, fetch, offset, *ret);
		if (cache->parked_count)
			cache->parked_ms = clock_now_ms();
		mutex_unlock(&cache->lock);
		if (rest > 0)
			memcpy(data, (const uint8_t *)fetch->buffer + (offset - fetch->from), *ret);
		mutex_lock(&cache->lock);
	}
	cache_fetch_unref(cache, fetch);
	return r;
}

/* ---- Threads ---- */

/* Temporarily releases the lock. */
static void wait_for_work(struct block_cache *cache, uint64_t due_ms)
{
	cache->threads_idle++;
	if (due_ms == UINT64_MAX) {
		cond_wait(&cache->work, &cache->lock);
	} else {
		struct timespec due = {.tv_sec = (time_t)(due_ms / 1000),
				       .tv_nsec = (long)(due_ms % 1000) * 1000000};
		(void)cond_timedwait(&cache->work, &cache->lock, &due);
	}
	cache->threads_idle--;
}

static bool may_prefetch(const struct block_cache *cache)
{
	return cache->queue_count > 0 &&
	       cache->prefetchers < cache->threads_max + cache_growth(cache);
}

/* Runs the first queued fetch. Temporarily releases the lock. */
static void prefetch(struct block_cache *cache)
{
	struct fetch *fetch = cache->queue[0];

	cache->prefetchers++;
	if (cache->queue_count > 1 && may_prefetch(cache))
		cache_wake(cache);
	run(cache, fetch, !fetch->urgent);
	cache->prefetchers--;
}

/* One step of a worker. Temporarily releases the lock. */
static void work_once(struct block_cache *cache)
{
	uint64_t unpark_ms = cache->parked_count ? cache->parked_ms + CACHE_PARKED_MS : UINT64_MAX;
	const bool few_write = cache->disk_writers < CACHE_DISK_WRITERS_MAX;

	if ((few_write || cache->queue_count == 0) &&
	    keep_parked(cache, few_write ? KEEP_WORTH : KEEP_NEEDED))
		return;
	if (may_prefetch(cache)) {
		prefetch(cache);
	} else if (unpark_ms <= clock_now_ms()) {
		if (!unpark(cache) && !keep_parked(cache, KEEP_ALL))
			cache->parked_ms = clock_now_ms(); /* all are in use */
	} else {
		wait_for_work(cache, unpark_ms);
	}
}

static void *work(void *arg)
{
	struct block_cache *cache = arg;
	mutex_lock(&cache->lock);
	while (!cache->stopped && !cache->closing)
		work_once(cache);
	mutex_unlock(&cache->lock);
	return nullptr;
}

void cache_wake(struct block_cache *cache)
{
	mutex_assert_held(&cache->lock);
	if (cache->threads_idle > 0) {
		(void)pthread_cond_signal(&cache->work);
		return;
	}
	if (cache->thread_count >= cache->threads_max + cache_growth(cache) || cache->closing)
		return;
	/* Workers block all signals. If none can be started, only prefetching is lost. */
	sigset_t all, before;
	(void)sigfillset(&all);
	(void)pthread_sigmask(SIG_SETMASK, &all, &before);
	if (pthread_create(&cache->threads[cache->thread_count], nullptr, work, cache) == 0)
		cache->thread_count++;
	(void)pthread_sigmask(SIG_SETMASK, &before, nullptr);
}

void cache_write_parked(struct block_cache *cache)
{
	while (keep_parked(cache, KEEP_WORTH))
		;
	for (unsigned i = 0; i < cache->parked_count; i++)
		cache->parked[i]->unwritten = false;
	while (cache->disk_writers > 0)
		cond_wait(&cache->changed, &cache->lock);
}

void cache_fetches_done(struct block_cache *cache)
{
	mutex_lock(&cache->lock);
	cache->closing = true;
	unsigned count = cache->thread_count;
	(void)pthread_cond_broadcast(&cache->work);
	mutex_unlock(&cache->lock);
	for (unsigned i = 0; i < count; i++)
		(void)pthread_join(cache->threads[i], nullptr);

	mutex_lock(&cache->lock);
	while (cache->queue_count > 0) {
		struct fetch *fetch = cache->queue[0];
		dequeue(cache, fetch);
		end(cache, fetch);
	}
	cache_write_parked(cache);
	while (unpark(cache))
		;
	invariant(!cache->fetches && cache->buffers_used == 0);
	while (cache->idle_count > 0)
		buffer_unmap(cache, cache->idle[--cache->idle_count]);
	mutex_unlock(&cache->lock);
}
