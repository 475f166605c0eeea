/*
 * The block cache by ranges of segments, whichever objects hold them. No function sends a request.
 * Any thread may call them, without the cache's lock.
 */
#ifndef PROTOFS_CLOUD_READ_BLOCK_CACHE_RANGES_H
#define PROTOFS_CLOUD_READ_BLOCK_CACHE_RANGES_H

#include <stddef.h>
#include <stdint.h>

#include "base/uuid.h"

struct block_cache;

struct cache_block {
	struct uuid segment;
	uint64_t position; /* a multiple of the block size */
};

struct cache_chunks {
	struct cache_block block;
	uint32_t chunks; /* a bit for each */
};

/* How many bytes of [FROM, TO) are on the cache's disk. */
uint64_t block_cache_held(struct block_cache *cache, const struct uuid *segment, uint64_t from,
			  uint64_t to);
/* Reads verified bytes. -ENOENT not all are on the cache's disk; the system's errors. */
[[nodiscard]] int block_cache_read_range(struct block_cache *cache, const struct uuid *segment,
					 uint64_t offset, void *data, size_t size);
/* Reads each file that overlaps the range, unless it has been verified, and drops corrupt and deleted ones. */
void block_cache_verify(struct block_cache *cache, const struct uuid *segment, uint64_t from,
			uint64_t to);
/* Makes the files that overlap the range recently used. That does not count as a second read. */
void block_cache_touch(struct block_cache *cache, const struct uuid *segment, uint64_t from,
		       uint64_t to);
/* Removes the unpinned files that overlap the range. Returns their bytes of disk. */
uint64_t block_cache_drop(struct block_cache *cache, const struct uuid *segment, uint64_t from,
			  uint64_t to);
/* For a stop: removes the unpinned files of all removed segments now. */
void block_cache_sweep(struct block_cache *cache);
/* Frees all of a block but KEPT and its pinned chunks. */
void block_cache_trim(struct block_cache *cache, const struct cache_chunks *kept);
/*
 * Caches SIZE verified bytes at OFFSET, which are whole chunks of a block that has LENGTH bytes.
 * -ENOSPC; -ENOMEM; -EIO.
 */
[[nodiscard]] int block_cache_put(struct block_cache *cache, const struct uuid *segment,
				  uint64_t offset, void *data, size_t size, uint64_t length);

/*
 * Replaces the set of pinned chunks. A block may be named repeatedly. Those chunks, also if they arrive
 * later, are never evicted, and do not count against the cache's limit. -ENOMEM.
 */
[[nodiscard]] int block_cache_set_pins(struct block_cache *cache, const struct cache_chunks *blocks,
				       size_t count);
/* Makes the pinned files durable. After a restart they stay pinned until the set is replaced. */
[[nodiscard]] int block_cache_flush_pins(struct block_cache *cache);

#endif
