/* The reader's and the cache's share in a background download. */
#include "cloud/read/download.h"

#include "base/clock.h"
#include "cloud/read/block_cache.h"
#include "cloud/read/reader.h"

constexpr int QUIET_MS = 200;
constexpr int AWAIT_STEP_MS = 5;
constexpr int AWAIT_MAX_MS = 200;

/* Whether the fetches in flight could fill the cache. A small cache is always that full. */
static bool is_nearly_full(struct block_cache *cache)
{
	const uint64_t in_flight = cache_buffers_limit(cache) * cache->block_size;
	struct block_cache_status status;

	block_cache_status(cache, &status);
	return status.size_max > 2 * in_flight && status.bytes + in_flight > status.size_max;
}

void reader_await_download(struct cloud_reader *reader)
{
	for (unsigned waited_ms = 0; waited_ms < AWAIT_MAX_MS; waited_ms += AWAIT_STEP_MS) {
		if (!atomic_load(&reader->draining) || !is_nearly_full(reader->cache))
			return;
		clock_sleep_ms(AWAIT_STEP_MS);
	}
}

int cloud_download_read(struct remote_reader *base, const struct uuid *segment, void *data,
			size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	struct cloud_reader *reader = (struct cloud_reader *)base;
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head;

	if (offset % reader->block_size == 0) {
		(void)block_key_of_block(segment, offset, key);
		atomic_store(&reader->draining, block_cache_head(reader->cache, key, &head));
	}
	if (offset % reader->block_size == 0 && atomic_load(&reader->reads) == 0 &&
	    clock_now_ms() >= atomic_load(&reader->read_ms) + QUIET_MS)
		reader_ahead_of(reader, segment, offset,
				concurrency_limit(&reader->cache->concurrency));
	return reader_read_blocks(reader, READ_WHOLE, segment, data, size, offset, ret, err);
}

void cloud_download_set_running(struct remote_reader *base, bool running)
{
	struct cloud_reader *reader = (struct cloud_reader *)base;
	struct block_cache *cache = reader->cache;

	atomic_store(&reader->draining, false);
	mutex_lock(&cache->lock);
	cache->downloading = running;
	mutex_unlock(&cache->lock);
}

void cloud_download_release(struct remote_reader *base, const struct uuid *segment, uint64_t end)
{
	const struct cloud_reader *reader = (struct cloud_reader *)base;
	const uint64_t position = end - end % reader->block_size;
	const bool last = reader_block_length(reader, segment, position) <= end - position;

	(void)block_cache_drop(reader->cache, segment, 0, last ? end : position);
}
