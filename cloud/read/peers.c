/*
 * Reads from the other members of a cluster, which come between the cache and the remote, and the
 * cache's side of their reads.
 *
 * Peers serve ranges of segments that they have verified, not objects. An object or chunk from a peer
 * is cached like one from the remote. The incomplete last block of a segment has no key that is
 * known without a listing, so it is read by range, and not cached.
 */
#include <errno.h>

#include "cloud/read/block_cache.h"
#include "cloud/read/reader.h"

void block_cache_set_peers(struct block_cache *cache, struct remote_reader *peers)
{
	atomic_store(&cache->peers, peers);
}

/* Whether the peers have supplied all SIZE bytes. */
static bool read_peers(struct block_cache *cache, const struct uuid *segment, uint8_t *data,
		       size_t size, uint64_t offset)
{
	struct remote_reader *peers = atomic_load(&cache->peers);

	for (size_t done = 0, got = 0; done < size; done += got)
		if (!peers ||
		    peers->ops->read(peers, segment, data + done, size - done, offset + done, &got,
				     nullptr) < 0 ||
		    got == 0)
			return false;
	return true;
}

bool cache_get_from_peers(struct block_cache *cache, struct fetch *fetch, void *data, size_t size)
{
	struct block_key key;

	if (block_key_parse(fetch->file.key, &key) < 0 || key.to > cache->block_size ||
	    (key.kind != BLOCK_KEY_BLOCK && key.kind != BLOCK_KEY_DELTA))
		return false;
	if (!read_peers(cache, &key.segment, data, size, key.position + key.from + fetch->from))
		return false;
	atomic_fetch_add(&cache->from_peers, 1);
	if (!fetch->partial)
		fetch->file.head = (struct block_head){.size = size,
						       .first_frame = BLOCK_NO_FRAME,
						       .hash = hash_of(data, size),
						       .recorded = true};
	return true;
}

bool reader_is_peers_tail(struct cloud_reader *reader, const struct location *location)
{
	return atomic_load(&reader->cache->peers) && reader->length &&
	       location->position + reader->block_size >
		       reader->length(reader->length_arg, location->segment);
}

bool reader_tail_from_peers(struct cloud_reader *reader, const struct location *location,
			    void *data, size_t size, size_t *ret)
{
	const uint64_t offset = location->position + location->offset;

	if (atomic_load(&reader->stopped) || !reader_is_peers_tail(reader, location))
		return false;
	if (cloud_reader_read_cached(&reader->base, location->segment, data, size, offset, ret) ==
		    0 &&
	    *ret == size)
		return true;
	*ret = size;
	return read_peers(reader->cache, location->segment, data, size, offset);
}

int cloud_reader_read_cached(struct remote_reader *base, const struct uuid *segment, void *data,
			     size_t size, uint64_t offset, size_t *ret)
{
	struct cloud_reader *reader = (struct cloud_reader *)base;
	const uint64_t inside = offset % reader->block_size;
	char key[BLOCK_KEY_MAX + 1];

	if (offset > BLOCK_KEY_POSITION_MAX)
		return -ENOENT;
	if (size > reader->block_size - inside)
		size = (size_t)(reader->block_size - inside);
	(void)block_key_of_block(segment, offset - inside, key);
	if (block_cache_peek(reader->cache, key, data, size, inside, ret) == 0 && *ret > 0)
		return 0;
	const int r = block_cache_read_range(reader->cache, segment, offset, data, size);
	if (r == 0)
		*ret = size;
	return r;
}
