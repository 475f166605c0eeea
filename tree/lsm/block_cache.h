/* Blocks of runs in memory. They never change, so a block is good for ever. */
#ifndef PROTOFS_TREE_LSM_BLOCK_CACHE_H
#define PROTOFS_TREE_LSM_BLOCK_CACHE_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"

struct block {
	atomic_uint users;
	uint32_t run; /* the engine's number of its segment */
	uint32_t number;
	size_t size;
	uint8_t bytes[];
};

struct block_cache;
MUST_CHECK int block_cache_new(struct block_cache **ret);
void block_cache_free(struct block_cache *cache); /* accepts NULL */

/* With a user more, until block_put(). NULL: it is not there. */
struct block *block_cache_get(struct block_cache *cache, uint32_t run, uint32_t number);
/* The cache becomes a user of BLOCK, too. */
void block_cache_add(struct block_cache *cache, struct block *block);
void block_put(struct block *block); /* accepts NULL */

#endif
