/*
 * Reads and prefetches sets of chunks. Each run of missing chunks takes one fetch, so an object can
 * have several fetches and a sparse file at once.
 */
#include <errno.h>
#include <string.h>

#include "cloud/read/block_cache.h"

/* The lowest adjacent chunks of the set. */
static uint32_t first_run(uint32_t chunks)
{
	return chunks & ~(chunks + (chunks & -chunks));
}

/* The end of RUN in bytes, but at most LIMIT. */
static uint64_t end_of(const struct block_cache *cache, uint32_t run, uint64_t limit)
{
	const uint64_t end = (uint64_t)(32 - __builtin_clz(run)) * cache->chunk_size;

	return end < limit ? end : limit;
}

/* ---- What there is of an object. The lock is held ---- */

/* The chunks that FETCH supplies of OBJECT. */
static uint32_t chunks_in(const struct block_cache *cache, const struct fetch *fetch,
			  const struct hash *id, const struct cache_object *object)
{
	if (!hash_equal(&fetch->id, id) ||
	    (fetch->partial && fetch->file.head.size != object->size))
		return 0;
	const uint32_t chunks =
		fetch->partial ? cache_chunks_between(cache, fetch->from, fetch->from + fetch->size)
			       : CACHE_WHOLE;
	/* A fetch of several chunks fails if any of them is corrupt. */
	return object->corrupt && fetch->state != FETCH_DONE && chunks & (chunks - 1) ? 0 : chunks;
}

static uint32_t chunks_had(struct block_cache *cache, const struct hash *id,
			   const struct cache_object *object)
{
	uint32_t chunks = cache_chunks_on_disk(cache, id, object->size);

	for (const struct fetch *fetch = cache->fetches; fetch; fetch = fetch->next)
		chunks |= chunks_in(cache, fetch, id, object);
	return chunks;
}

/* Finds a fetch that has CHUNK, a completed one if possible. */
static struct fetch *fetch_with(struct block_cache *cache, const struct hash *id,
				const struct cache_object *object, uint32_t chunk)
{
	struct fetch *found = nullptr;

	for (struct fetch *fetch = cache->fetches; fetch; fetch = fetch->next)
		if (chunks_in(cache, fetch, id, object) & chunk &&
		    (!found || (fetch->state == FETCH_DONE && !fetch->unverified)))
			found = fetch;
	return found;
}

/* As cache_fetch_new(). All chunks make a fetch of the whole object. */
static struct fetch *fetch_of_run(struct block_cache *cache, const struct hash *id,
				  const struct cache_object *object, uint32_t run)
{
	struct fetch *fetch = cache_fetch_new(cache, id, object->key);

	if (fetch && run != cache_chunks_between(cache, 0, object->size)) {
		fetch->partial = true;
		fetch->from = (uint64_t)__builtin_ctz(run) * cache->chunk_size;
		fetch->size = (size_t)(end_of(cache, run, object->size) - fetch->from);
		fetch->file.head =
			(struct block_head){.size = object->size, .first_frame = BLOCK_NO_FRAME};
	}
	return fetch;
}

struct fetch *cache_fetch_of_chunks(struct block_cache *cache, const struct hash *id,
				    const struct cache_object *object, uint32_t chunks)
{
	const uint32_t first = chunks & -chunks;
	struct fetch *fetch = fetch_with(cache, id, object, first);

	if (fetch)
		return fetch;
	const uint32_t missing = object->corrupt ? 0 : chunks & ~chunks_had(cache, id, object);
	return fetch_of_run(cache, id, object, first_run(first | missing));
}

uint32_t block_cache_chunks(struct block_cache *cache, const struct cache_object *object)
{
	const struct hash id = hash_of(object->key, strlen(object->key));

	mutex_lock(&cache->lock);
	const uint32_t chunks = chunks_had(cache, &id, object);
	mutex_unlock(&cache->lock);
	return chunks;
}

uint32_t block_cache_want_chunks(struct block_cache *cache, const struct cache_object *object,
				 uint32_t chunks, bool urgent)
{
	const struct hash id = hash_of(object->key, strlen(object->key));
	uint32_t requested = 0;

	mutex_lock(&cache->lock);
	chunks &= ~chunks_had(cache, &id, object);
	while (chunks != requested && cache_may_queue(cache, urgent)) {
		const uint32_t run = first_run(chunks & ~requested);
		struct fetch *fetch = fetch_of_run(cache, &id, object, run);
		if (!fetch)
			break;
		cache_fetch_queue(cache, fetch, urgent);
		requested |= run;
	}
	mutex_unlock(&cache->lock);
	return requested;
}

/* ---- Reading ---- */

struct chunk_request {
	const struct cache_object *object;
	struct hash id;
	uint8_t *data; /* for the byte at OFFSET */
	uint64_t offset, end;
};

static int too_short(const struct chunk_request *request, struct reterr *err)
{
	return reterr_set(err, -EBADMSG, "%s is too short", request->object->key);
}

/* Reads from the first run of CHUNKS. RET is 0 if the file has changed. */
static int read_disk(struct block_cache *cache, const struct chunk_request *request,
		     uint32_t chunks, size_t *ret, struct reterr *err)
{
	const uint64_t end = end_of(cache, first_run(chunks), request->end);

	const int r = cache_read_entry(cache, cache_table_find(&cache->table, &request->id),
				       request->data, (size_t)(end - request->offset),
				       request->offset, ret, nullptr);
	if (r == -EAGAIN || r == -ENODATA) {
		*ret = 0;
		return 0;
	}
	if (r < 0)
		return reterr_set(err, r, "cannot read %s in the cache: %s", request->object->key,
				  strerror(-r));
	cache->hits++;
	return *ret > 0 ? 0 : too_short(request, err);
}

/* Reads from the one source that has the first byte. Temporarily releases the lock. */
static int read_some(struct block_cache *cache, const struct chunk_request *request, size_t *ret,
		     struct reterr *err)
{
	const struct cache_object *object = request->object;
	const uint32_t needed = cache_chunks_between(cache, request->offset, request->end);
	const uint32_t first = needed & -needed;
	const uint32_t on_disk = needed & cache_chunks_on_disk(cache, &request->id, object->size);

	if (cache->stopped)
		return cache_fail_stopped(err);
	if (on_disk & first)
		return read_disk(cache, request, on_disk, ret, err);
	struct fetch *fetch = cache_fetch_of_chunks(cache, &request->id, object, needed);
	if (!fetch)
		return reterr_set(err, -ENOMEM, "cannot fetch %s: out of memory", object->key);
	const int r = cache_fetch_read(cache, fetch, request->data,
				       (size_t)(request->end - request->offset), request->offset,
				       ret, nullptr, err);
	return r < 0 || *ret > 0 ? r : too_short(request, err);
}

int block_cache_read_chunks(struct block_cache *cache, const struct cache_object *object,
			    void *data, size_t size, uint64_t offset, struct reterr *err)
{
	struct chunk_request request = {.object = object,
					.id = hash_of(object->key, strlen(object->key)),
					.data = data,
					.offset = offset,
					.end = offset + size};
	int result = 0;

	mutex_lock(&cache->lock);
	while (result >= 0 && request.offset < request.end) {
		size_t got = 0;
		const int r = read_some(cache, &request, &got, err);
		result = r != 0 ? r : result;
		request.data += got;
		request.offset += got;
	}
	mutex_unlock(&cache->lock);
	return result;
}
