/*
 * Small reads at random fetch a chunk of an object, 256 KiB of a default block, and not all of it.
 *
 * A chunk is cached under the key of a delta with the same bytes. It is verified by the codec, by
 * the object's chunk checksums (backend/chunk_sums.h), or by a caller that has its own checksums.
 * In the last case it is not cached. The whole object is fetched, and verified as ever, if
 *   - the reader is sequential, or the object has already cost CHUNK_FETCHES_MAX requests;
 *   - nothing can verify the chunk, as in a clone of what an older version uploaded;
 *   - the chunk is damaged or short.
 *
 * A corrupt object is read in chunks by any reader. So a bad byte costs one chunk, whether or not the
 * store has checksums of its own.
 */
#include <errno.h>
#include <string.h>

#include "cloud/backend/chunk_sums.h"
#include "cloud/read/block_cache.h"
#include "cloud/read/reader.h"

/* From a distant bucket, these take about twice as long as the block. */
enum { CHUNK_FETCHES_MAX = 6 };

/* A read from an object that is not cached as a whole. */
struct chunk_read {
	struct cloud_reader *reader;
	const struct block_key *object;
	char key[BLOCK_KEY_MAX + 1]; /* the object's */
	uint64_t object_size;        /* as far as it is known: a segment may have grown */
	uint64_t chunk_size;
};

static uint64_t id_of(const char *key)
{
	return hash64_of(key, strlen(key));
}

/* Describes the chunk that holds byte OFFSET of the object. */
static struct cache_chunk chunk_at(const struct chunk_read *read, uint64_t offset)
{
	const uint64_t from = offset - offset % read->chunk_size;
	const uint64_t rest = read->object_size - from;
	struct cache_chunk chunk = {
		.source = read->key,
		.offset = from,
		.size = (size_t)(rest < read->chunk_size ? rest : read->chunk_size),
		.range_size = (size_t)read->chunk_size,
	};
	struct block_key key = *read->object;

	key.kind = BLOCK_KEY_DELTA;
	key.from += from;
	key.to = key.from + chunk.size;
	(void)block_key_format(&key, chunk.key);
	return chunk;
}

/* ---- Whether to fetch a chunk ---- */

bool reader_has_chunks(const struct cloud_reader *reader, uint64_t size)
{
	return reader->chunks && size > 2 * chunk_size_of(reader->block_size);
}

static struct uuid *unsummed_slot(struct cloud_reader *reader, const struct uuid *segment)
{
	return &reader->unsummed[hash64_of(segment, sizeof(*segment)) % READER_UNSUMMED_MAX];
}

/* Saves later reads of the segment a useless request. */
static void note_unsummed(const struct chunk_read *read)
{
	mutex_lock(&read->reader->lock);
	*unsummed_slot(read->reader, &read->object->segment) = read->object->segment;
	mutex_unlock(&read->reader->lock);
}

/* Counts a fetch from the object, and returns whether it should be that of a chunk. */
static bool admit(const struct chunk_read *read, enum read_access access)
{
	struct cloud_reader *reader = read->reader;
	const struct uuid *segment = &read->object->segment;
	const uint64_t id = id_of(read->key);
	struct chunk_count *count = &reader->chunk_counts[id % READER_CHUNK_COUNTS_MAX];

	if (access == READ_SALVAGE)
		return true;
	if (block_cache_is_coming(reader->cache, read->key))
		return false;
	mutex_lock(&reader->lock);
	if (count->id != id)
		*count = (struct chunk_count){.id = id};
	const bool admitted = count->fetches < CHUNK_FETCHES_MAX &&
			      (access == READ_CHUNK_UNVERIFIED ||
			       !uuid_equal(unsummed_slot(reader, segment), segment));
	count->fetches = admitted ? count->fetches + 1 : 0;
	mutex_unlock(&reader->lock);
	return admitted;
}

/* ---- Reading ---- */

/* Reads from CHUNK. Results as below. END is that of the whole read. */
static int read_chunk(const struct chunk_read *read, const struct cache_chunk *chunk,
		      enum read_access access, void *data, uint64_t offset, uint64_t end,
		      struct reterr *err)
{
	struct block_cache *cache = read->reader->cache;
	const uint64_t chunk_end = chunk->offset + chunk->size;
	const size_t size = (size_t)((end < chunk_end ? end : chunk_end) - offset);
	struct reterr why = {0};
	size_t got = 0;

	if (block_cache_peek(cache, chunk->key, data, size, offset - chunk->offset, &got) == 0)
		return got == size;
	if (access == READ_WHOLE ||
	    (!block_cache_is_coming(cache, chunk->key) && !admit(read, access)))
		return 0;
	if (end > chunk_end && access == READ_CHUNK) {
		const struct cache_chunk next = chunk_at(read, chunk_end);
		block_cache_want_chunk(cache, &next);
	}
	const int r =
		block_cache_read_chunk(cache, chunk, data, size, offset - chunk->offset, &why);
	if (r == CHUNK_UNVERIFIED && access != READ_CHUNK_UNVERIFIED) {
		note_unsummed(read);
		return 0;
	}
	if (r >= 0 || r == -EBADMSG)
		return r >= 0;
	if (err)
		*err = why;
	return r;
}

/* Sets the object's size. Returns 1, or 0 if it is not to be read in chunks. */
static int measure(struct chunk_read *read, enum read_access access, struct reterr *err)
{
	const struct block_key *object = read->object;
	struct cloud_reader *reader = read->reader;
	struct block_head head;

	read->object_size =
		object->kind == BLOCK_KEY_DELTA
			? object->to - object->from
			: reader_block_length(reader, &object->segment, object->position);
	if (access != READ_SALVAGE)
		return read->object_size != UINT64_MAX &&
		       reader_has_chunks(reader, read->object_size);
	if (!reader->chunks || reader->block_size <= read->chunk_size)
		return 0;
	if (read->object_size == UINT64_MAX) {
		const int r = block_store_head(reader->store, read->key, &head, err);
		if (r < 0)
			return r == -EBADMSG ? 0 : r;
		read->object_size = head.size < reader->block_size ? head.size : reader->block_size;
	}
	return read->object_size > read->chunk_size;
}

int reader_read_chunks(struct cloud_reader *reader, const struct block_key *object,
		       enum read_access access, void *data, size_t size, uint64_t offset,
		       struct reterr *err)
{
	struct chunk_read read = {.reader = reader,
				  .object = object,
				  .chunk_size = chunk_size_of(reader->block_size)};
	struct block_head head;
	const uint64_t end = offset + size;

	if (id_of(block_key_format(object, read.key)) == atomic_load(&reader->corrupt_id))
		access = READ_SALVAGE;
	int r = measure(&read, access, err);
	if (r <= 0)
		return r;
	if (end > read.object_size || block_cache_head(reader->cache, read.key, &head))
		return 0;
	if (size > read.chunk_size && access != READ_SALVAGE)
		access = READ_WHOLE;
	for (uint64_t at = offset; r == 1 && at < end;) {
		const struct cache_chunk chunk = chunk_at(&read, at);
		r = read_chunk(&read, &chunk, access, (uint8_t *)data + (at - offset), at, end,
			       err);
		at = chunk.offset + chunk.size;
	}
	return r;
}

int reader_salvage_chunks(struct cloud_reader *reader, const struct block_key *object, void *data,
			  size_t size, uint64_t offset, struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];
	struct reterr why = {0};

	/* This spares its next reads the download of the whole object. */
	atomic_store(&reader->corrupt_id, id_of(block_key_format(object, key)));
	const int r = reader_read_chunks(reader, object, READ_SALVAGE, data, size, offset, &why);
	if (r == 0)
		return -EBADMSG;
	if (err)
		*err = why;
	return r < 0 ? r : 0;
}
