/*
 * Reads fetch chunks of an object, 256 KiB of a default block, and not all of it.
 *
 * A chunk is verified by the codec, by the object's chunk checksums (backend/chunk_sums.h), or by a
 * caller that has its own checksums. In the last case it is not written to the cache's disk. The whole
 * object is fetched, and verified by its own checksum, if
 *   - a segment is read sequentially, or unannounced reads have cost it CHUNK_FETCHES_MAX requests;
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
#include "cloud/read/block_cache_ranges.h"
#include "cloud/read/reader.h"

/* From a distant bucket, these take about twice as long as the block. */
constexpr int CHUNK_FETCHES_MAX = 6;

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

static bool is_unsummed(struct cloud_reader *reader, const struct uuid *segment)
{
	mutex_lock(&reader->lock);
	const bool unsummed = uuid_equal(unsummed_slot(reader, segment), segment);
	mutex_unlock(&reader->lock);
	return unsummed;
}

/* Counts a fetch from the object, and returns whether it should be that of a chunk. */
static bool admit(const struct chunk_read *read, enum read_access access)
{
	struct cloud_reader *reader = read->reader;
	const struct uuid *segment = &read->object->segment;
	const uint64_t id = id_of(read->key);
	struct chunk_count *count = &reader->chunk_counts[id % READER_CHUNK_COUNTS_MAX];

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

/* Results as reader_read_chunks(). */
static int read_measured(const struct chunk_read *read, enum read_access access, void *data,
			 size_t size, uint64_t offset, struct reterr *err)
{
	const struct cache_object object = {
		.key = read->key, .size = read->object_size, .corrupt = access == READ_SALVAGE};
	struct block_cache *cache = read->reader->cache;
	const uint32_t needed = cache_chunks_between(cache, offset, offset + size);
	struct reterr why = {};

	if (access != READ_SALVAGE && needed & ~block_cache_chunks(cache, &object) &&
	    !admit(read, access))
		return 0;
	const int r = block_cache_read_chunks(cache, &object, data, size, offset, &why);
	if (r == CHUNK_UNVERIFIED) {
		note_unsummed(read);
		return access == READ_CHUNK_UNVERIFIED;
	}
	if (r == 0 || r == -EBADMSG)
		return r == 0;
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

	if (id_of(block_key_format(object, read.key)) == atomic_load(&reader->corrupt_id))
		access = READ_SALVAGE;
	if (block_cache_is_whole(reader->cache, read.key))
		return 0;
	/* Any cached file may stand in, but a small delta is compared with those that it overlaps. */
	if ((object->kind == BLOCK_KEY_BLOCK ||
	     reader_has_chunks(reader, object->to - object->from)) &&
	    block_cache_read_range(reader->cache, &object->segment,
				   object->position + object->from + offset, data, size) == 0)
		return 1;
	const int r = access == READ_WHOLE ? 0 : measure(&read, access, err);
	if (r <= 0 || offset + size > read.object_size)
		return r < 0 ? r : 0;
	return read_measured(&read, access, data, size, offset, err);
}

uint32_t reader_want_chunks(struct cloud_reader *reader, const struct block_key *object,
			    uint64_t from, uint64_t to, bool urgent)
{
	struct chunk_read read = {.reader = reader, .object = object};

	if (id_of(block_key_format(object, read.key)) == atomic_load(&reader->corrupt_id))
		return 0;
	const bool whole = measure(&read, READ_CHUNK, nullptr) <= 0 ||
			   is_unsummed(reader, &object->segment);
	const struct cache_object wanted = {.key = read.key, .size = read.object_size};
	if (wanted.size == UINT64_MAX || to > wanted.size)
		return 0;
	/* An incomplete block may consist of deltas. The read finds that out with one request. */
	if (urgent && object->kind == BLOCK_KEY_BLOCK && wanted.size < reader->block_size &&
	    block_cache_chunks(reader->cache, &wanted) == 0)
		return 0;
	return block_cache_want_chunks(
		reader->cache, &wanted,
		cache_chunks_between(reader->cache, whole ? 0 : from, whole ? wanted.size : to),
		urgent);
}

int reader_salvage_chunks(struct cloud_reader *reader, const struct block_key *object, void *data,
			  size_t size, uint64_t offset, struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];
	struct reterr why = {};

	/* This spares its next reads the download of the whole object. */
	atomic_store(&reader->corrupt_id, id_of(block_key_format(object, key)));
	const int r = reader_read_chunks(reader, object, READ_SALVAGE, data, size, offset, &why);
	if (r == 0)
		return -EBADMSG;
	if (err)
		*err = why;
	return r < 0 ? r : 0;
}
