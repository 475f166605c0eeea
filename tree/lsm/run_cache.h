/* A cache of run blocks. Runs are immutable, so a block is never stale. */
#ifndef PROTOFS_TREE_LSM_RUN_CACHE_H
#define PROTOFS_TREE_LSM_RUN_CACHE_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"

struct block {
	atomic_uint users;
	uint32_t run; /* the engine's number of its segment */
	uint32_t number;
	atomic_uint hint; /* the offset of the version before the last one that was sought, or 0 */
	size_t size;
	uint8_t bytes[] COUNTED_BY(size);
};

struct run_cache;
[[nodiscard]] int run_cache_new(struct run_cache **ret);
void run_cache_free(struct run_cache *cache); /* accepts nullptr */

/* Returns a reference for block_put(), or nullptr on a miss. */
struct block *run_cache_get(struct run_cache *cache, uint32_t run, uint32_t number);
/* The cache takes its own reference. */
void run_cache_add(struct run_cache *cache, struct block *block);
/* Evicts the blocks of a run that compaction has replaced. */
void run_cache_drop(struct run_cache *cache, uint32_t run, size_t block_count);
void block_put(struct block *block); /* accepts nullptr */
/* Allocates a block with one user, for CACHE unless that is nullptr. Returns nullptr without memory. */
struct block *block_new(struct run_cache *cache, uint32_t run, uint32_t number, size_t size);

#endif
