/*
 * Fetches into the block cache: one fetch per key, the buffer pool, and the prefetch workers.
 *
 * A fetch holds one of BUFFERS_MAX buffers until its last reader has copied the bytes. There are at
 * least two more buffers than workers, so prefetching never starves a demand read.
 *
 * Readers do not wait for the cache's disk: a large block is parked in memory while a worker writes
 * it. If buffers run out, blocks that were read to their end are dropped unwritten. Failing that,
 * the thread that needs a buffer writes one out itself.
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
#include "cloud/read/block_cache.h"

enum { IDLE_BUFFERS = 2 }; /* kept while no fetch is in flight */

static bool unpark(struct block_cache *cache);
static bool keep_parked(struct block_cache *cache, bool all);

/* ---- Buffers ---- */

static void buffer_unmap(struct block_cache *cache, void *buffer)
{
	(void)munmap(buffer, (size_t)cache->block_size);
}

/* With the lock, which it gives up. NULL: stopped, or no memory. */
static void *buffer_take(struct block_cache *cache)
{
	while (cache->buffers_used >= cache->buffers_max && !cache->stopped) {
		if (!unpark(cache) && !keep_parked(cache, true))
			(void)pthread_cond_wait(&cache->changed, &cache->lock);
	}
	if (cache->stopped)
		return NULL;
	cache->buffers_used++;
	if (cache->idle_count)
		return cache->idle[--cache->idle_count];
	void *buffer = mmap(NULL, (size_t)cache->block_size, PROT_READ | PROT_WRITE,
			    MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (buffer != MAP_FAILED)
		return buffer;
	cache->buffers_used--;
	return NULL;
}

/* With the lock. */
static void buffer_give(struct block_cache *cache, void *buffer)
{
	invariant(cache->idle_count < CACHE_BUFFERS_MAX);
	cache->buffers_used--;
	cache->idle[cache->idle_count++] = buffer;
	while (cache->buffers_used <= cache->parked_count && cache->idle_count > IDLE_BUFFERS)
		buffer_unmap(cache, cache->idle[--cache->idle_count]);
	(void)pthread_cond_broadcast(&cache->changed);
}

/* ---- Fetches ---- */

struct flight *cache_flight_find(struct block_cache *cache, const struct hash *id)
{
	struct flight *flight = cache->flights;
	while (flight && !hash_equal(&flight->id, id))
		flight = flight->next;
	return flight;
}

struct flight *cache_flight_new(struct block_cache *cache, const struct hash *id, const char *key)
{
	struct flight *flight = calloc(1, sizeof(*flight));
	if (!flight)
		return NULL;
	flight->id = *id;
	flight->state = FLIGHT_RUNNING;
	flight->refs = 1; /* the list's */
	(void)snprintf(flight->file.key, sizeof(flight->file.key), "%s", key);
	flight->next = cache->flights;
	cache->flights = flight;
	return flight;
}

void cache_flight_unref(struct block_cache *cache, struct flight *flight)
{
	if (--flight->refs > 0) {
		if (flight->refs == 1)
			/* a parked fetch may be released now */
			(void)pthread_cond_broadcast(&cache->changed);
		return;
	}
	if (flight->buffer)
		buffer_give(cache, flight->buffer);
	free(flight);
}

/* Unlinks the fetch. The lock is held. */
static void end(struct block_cache *cache, struct flight *flight)
{
	struct flight **at = &cache->flights;
	while (*at != flight)
		at = &(*at)->next;
	*at = flight->next;
	cache_flight_unref(cache, flight);
}

/* Whether it is unused, and on disk or not worth writing. The lock is held. */
static bool is_spent(const struct block_cache *cache, const struct flight *flight)
{
	return flight->refs == 1 && (!flight->unkept || (flight->passed && !cache->keep_all));
}

/* Releases the oldest spent fetch; false if there is none. The lock is held. */
static bool unpark(struct block_cache *cache)
{
	unsigned i = 0;
	while (i < cache->parked_count && !is_spent(cache, cache->parked[i]))
		i++;
	if (i == cache->parked_count)
		return false;
	struct flight *flight = cache->parked[i];
	memmove((void *)(cache->parked + i), (void *)(cache->parked + i + 1),
		(--cache->parked_count - i) * sizeof(struct flight *));
	if (flight->unkept)
		cache_table_pass(&cache->table, &flight->id);
	end(cache, flight);
	return true;
}

/* The lock is held. PARKED has a slot for every buffer. */
static void park(struct block_cache *cache, struct flight *flight)
{
	invariant(cache->parked_count < CACHE_BUFFERS_MAX);
	cache->parked[cache->parked_count++] = flight;
	cache->parked_ms = clock_now_ms();
	cache_wake(cache); /* a worker must release it later */
}

/* Whether the admission policy wants it on disk. The lock is held. */
static bool is_worth(const struct block_cache *cache, const struct flight *flight)
{
	uint64_t disk = cache_file_disk(flight->file.head.size);
	return cache->keep_all || cache->used + cache->reserved + disk <= cache->table.size_max ||
	       cache_table_is_worth(&cache->table, &flight->id, cache->clock->now_ms(cache->clock));
}

static struct flight *find_unkept(const struct block_cache *cache, bool all)
{
	for (unsigned i = 0; i < cache->parked_count; i++) {
		struct flight *flight = cache->parked[i];
		if (flight->unkept && (all || is_worth(cache, flight)))
			return flight;
	}
	return NULL;
}

/*
 * Writes the oldest unwritten parked fetch to disk; with ALL, whatever the admission policy says.
 * Temporarily releases the lock.
 */
static bool keep_parked(struct block_cache *cache, bool all)
{
	struct flight *flight = find_unkept(cache, all);
	if (!flight)
		return false;
	flight->unkept = false;
	flight->refs++;
	cache->keepers++;
	(void)!cache_keep(cache, flight); /* a full disk does not fail the read */
	cache->keepers--;
	cache_flight_unref(cache, flight);
	(void)pthread_cond_broadcast(&cache->changed); /* it can go now */
	return true;
}

void cache_flight_touch(struct block_cache *cache, struct flight *flight, uint64_t offset,
			size_t size)
{
	flight->passed |= offset + size >= flight->file.head.size;
	struct cache_entry *entry = cache_table_find(&cache->table, &flight->id);
	if (entry)
		cache_table_touch(&cache->table, entry, size, cache->clock->now_ms(cache->clock));
	if (cache->parked_count)
		cache->parked_ms = clock_now_ms();
}

void cache_flight_take(struct block_cache *cache, struct flight *flight)
{
	size_t i = 0;
	while (cache->queue[i] != flight)
		i++;
	memmove((void *)(cache->queue + i), (void *)(cache->queue + i + 1),
		(--cache->queue_count - i) * sizeof(struct flight *));
	flight->state = FLIGHT_RUNNING;
	flight->ahead = false;
}

static int fetch(struct block_cache *cache, struct flight *flight, void *buffer)
{
	struct block_head *head = &flight->file.head;
	int r = block_store_get(cache->below, flight->file.key, buffer, (size_t)cache->block_size,
				head, &flight->err);
	if (r == 0 && head->first_frame >= head->size)
		head->first_frame = BLOCK_NO_FRAME;
	return r;
}

void cache_flight_run(struct block_cache *cache, struct flight *flight)
{
	bool ahead = flight->ahead;
	void *buffer = buffer_take(cache);
	int r;
	if (buffer) {
		pthread_mutex_unlock(&cache->lock);
		r = fetch(cache, flight, buffer);
		pthread_mutex_lock(&cache->lock);
		flight->buffer = buffer;
	} else {
		r = reterr_set(&flight->err, cache->stopped ? -ECANCELED : -ENOMEM,
			       cache->stopped ? "the cache was stopped"
					      : "no memory to fetch a block");
	}
	flight->r = r;
	flight->state = FLIGHT_LANDED;
	cache->read_ahead += ahead && r == 0;
	(void)pthread_cond_broadcast(&cache->changed);
	flight->unkept = r == 0 && flight->file.head.size >= CACHE_FILE_DIRECT_MIN;
	if (flight->unkept || (r == 0 && !cache_keep(cache, flight)))
		park(cache, flight);
	else
		end(cache, flight);
}

/* ---- Threads ---- */

/* With the lock. 0: now. UINT64_MAX: there is nothing to export. */
static uint64_t export_due_ms(const struct block_cache *cache)
{
	if (!cache->dirty || cache->exporting)
		return UINT64_MAX;
	return cache->exported_ms + CACHE_EXPORT_MS;
}

/* With the lock, which it gives up. */
static void export_now(struct block_cache *cache)
{
	cache->dirty = false;
	cache->exporting = true;
	pthread_mutex_unlock(&cache->lock);
	cache_export(cache);
	pthread_mutex_lock(&cache->lock);
	cache->exporting = false;
	cache->exported_ms = clock_now_ms();
}

/* With the lock, which it gives up. */
static void wait_for_work(struct block_cache *cache, uint64_t due_ms)
{
	cache->threads_idle++;
	if (due_ms == UINT64_MAX) {
		(void)pthread_cond_wait(&cache->work, &cache->lock);
	} else {
		struct timespec due = {.tv_sec = (time_t)(due_ms / 1000),
				       .tv_nsec = (long)(due_ms % 1000) * 1000000};
		(void)pthread_cond_timedwait(&cache->work, &cache->lock, &due);
	}
	cache->threads_idle--;
}

/* One step of a worker. Temporarily releases the lock. */
static void work_once(struct block_cache *cache)
{
	uint64_t export_ms = export_due_ms(cache);
	uint64_t unpark_ms = cache->parked_count ? cache->parked_ms + CACHE_PARKED_MS : UINT64_MAX;
	if ((cache->keepers < CACHE_KEEPERS_MAX || cache->queue_count == 0) &&
	    keep_parked(cache, false))
		return;
	if (cache->queue_count > 0) {
		struct flight *flight = cache->queue[0];
		cache_flight_take(cache, flight);
		flight->ahead = true;
		cache_flight_run(cache, flight);
	} else if (export_ms <= clock_now_ms()) {
		export_now(cache);
	} else if (unpark_ms <= clock_now_ms()) {
		if (!unpark(cache) && !keep_parked(cache, true))
			cache->parked_ms = clock_now_ms(); /* all are in use */
	} else {
		wait_for_work(cache, export_ms < unpark_ms ? export_ms : unpark_ms);
	}
}

static void *work(void *arg)
{
	struct block_cache *cache = arg;
	pthread_mutex_lock(&cache->lock);
	while (!cache->stopped && !cache->closing)
		work_once(cache);
	pthread_mutex_unlock(&cache->lock);
	return NULL;
}

void cache_wake(struct block_cache *cache)
{
	if (cache->threads_idle > 0) {
		(void)pthread_cond_signal(&cache->work);
		return;
	}
	if (cache->thread_count == cache->threads_max || cache->closing)
		return;
	/* Workers block all signals. If none can be started, only prefetching is lost. */
	sigset_t all, before;
	(void)sigfillset(&all);
	(void)pthread_sigmask(SIG_SETMASK, &all, &before);
	if (pthread_create(&cache->threads[cache->thread_count], NULL, work, cache) == 0)
		cache->thread_count++;
	(void)pthread_sigmask(SIG_SETMASK, &before, NULL);
}

void cache_flights_done(struct block_cache *cache)
{
	pthread_mutex_lock(&cache->lock);
	cache->closing = true;
	unsigned count = cache->thread_count;
	(void)pthread_cond_broadcast(&cache->work);
	pthread_mutex_unlock(&cache->lock);
	for (unsigned i = 0; i < count; i++)
		(void)pthread_join(cache->threads[i], NULL);

	pthread_mutex_lock(&cache->lock);
	while (cache->queue_count > 0) {
		struct flight *flight = cache->queue[0];
		cache_flight_take(cache, flight);
		end(cache, flight);
	}
	while (keep_parked(cache, false))
		;
	for (unsigned i = 0; i < cache->parked_count; i++)
		cache->parked[i]->unkept = false;
	while (unpark(cache))
		;
	invariant(!cache->flights && cache->buffers_used == 0);
	while (cache->idle_count > 0)
		buffer_unmap(cache, cache->idle[--cache->idle_count]);
	pthread_mutex_unlock(&cache->lock);
}
