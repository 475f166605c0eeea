/* The block cache and the evictor as fs/cache sees them. A mount's cloud is always connected. */
#include <errno.h>
#include <stdlib.h>
#include <sys/param.h>

#include "cloud/backend/chunk_sums.h"
#include "cloud/evictor.h"
#include "cloud/read/block_cache_ranges.h"
#include "engine/retention.h"
#include "fs/cache/backend.h"
#include "store/remote/private.h"

static uint64_t backend_budget(void *arg)
{
	return store_cloud_cache_is_temporary(arg) ? 0 : store_cloud_budget(arg);
}

static struct block_cache *cache_of(const struct store_cloud *cloud)
{
	return cloud->cache;
}

static uint64_t backend_losses(void *arg)
{
	struct block_cache_status status;

	block_cache_status(cache_of(arg), &status);
	return status.damaged;
}

static uint64_t backend_held(void *arg, const struct segment_range *range)
{
	return block_cache_held(cache_of(arg), &range->segment, range->from, range->to);
}

static void backend_verify(void *arg, const struct segment_range *range)
{
	block_cache_verify(cache_of(arg), &range->segment, range->from, range->to);
}

static void backend_touch(void *arg, const struct segment_range *range)
{
	block_cache_touch(cache_of(arg), &range->segment, range->from, range->to);
}

static struct cache_chunks convert(const struct block_chunks *block)
{
	return (struct cache_chunks){{block->segment, block->position}, block->chunks};
}

static void backend_trim(void *arg, const struct block_chunks *kept)
{
	const struct cache_chunks converted = convert(kept);

	block_cache_trim(cache_of(arg), &converted);
}

static int backend_set_pins(void *arg, const struct block_chunks *pins, size_t count)
{
	const struct store_cloud *cloud = arg;
	struct cache_chunks *blocks = calloc(count + 1, sizeof(*blocks));

	if (!blocks)
		return -ENOMEM;
	for (size_t i = 0; i < count; i++)
		blocks[i] = convert(&pins[i]);
	const int r = block_cache_set_pins(cloud->cache, blocks, count);
	free(blocks);
	return r;
}

static int backend_flush_pins(void *arg)
{
	return block_cache_flush_pins(cache_of(arg));
}

static int backend_copy(void *arg, struct engine_segment *segment,
			const struct segment_range *range, struct reterr *err)
{
	struct store_cloud *cloud = arg;
	const uint64_t block_size = cloud->options.block_size, chunk = chunk_size_of(block_size);
	const uint64_t position = range->from - range->from % block_size;
	struct engine_segment_info info;
	size_t size = 0;

	engine_segment_info(cloud->engine, segment, &info);
	const uint64_t end = MIN(position + block_size, info.durable);
	const uint64_t from = range->from - (range->from - position) % chunk;
	const uint64_t to = MIN(position + roundup(range->to - position, chunk), end);
	if (to <= from)
		return -ENODATA;
	/* A failover may still replace a member's bytes, but never the bucket's. */
	if (cloud->options.member)
		return cloud_reader_warm(cloud->blocks, &info.uuid, from, to - from, err);
	void *data = malloc(to - from);
	if (!data)
		return -ENOMEM;
	int r = engine_read(cloud->engine, segment, data, to - from, from, ENGINE_READ_UNTOUCHED,
			    &size, err);
	if (r == 0)
		r = size < to - from ? -ENODATA
				     : block_cache_put(cloud->cache, &info.uuid, from, data, size,
						       end - position);
	free(data);
	return r;
}

static int backend_evict(void *arg, const struct engine_part *part, struct reterr *err)
{
	struct store_cloud *cloud = arg;
	const struct evictor_options options = {.block_size = cloud->options.block_size,
						.uploader = cloud->uploader};
	struct source_part described = store_segments_describe_part(part);

	if (!options.uploader && !cloud->evictor)
		return reterr_set(err, -EROFS, "a read-only mount evicts only from its cache");
	/* As for any eviction, the bucket must be known to be this store's. */
	const int r = options.uploader ? store_cloud_claim(cloud, nullptr, err) : 0;
	return r < 0 ? r
		     : evictor_evict(&cloud->source.source, cloud->remote, &options, &described,
				     err);
}

const struct fs_cache_backend store_cloud_cache_backend = {
	.budget = backend_budget,
	.losses = backend_losses,
	.held = backend_held,
	.verify = backend_verify,
	.touch = backend_touch,
	.trim = backend_trim,
	.set_pins = backend_set_pins,
	.flush_pins = backend_flush_pins,
	.copy = backend_copy,
	.evict = backend_evict,
};
