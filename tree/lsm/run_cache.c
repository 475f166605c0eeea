/* A set-associative cache of run blocks. Each set has its own lock and LRU order. */
#include "tree/lsm/run_cache.h"

#include <errno.h>
#include <malloc.h>
#include <stdlib.h>

#include "base/lock.h"

/* 4096 blocks of 16 KiB: 64 MiB. */
constexpr int SETS = 1024;
constexpr int WAYS = 4;

struct set {
	struct mutex lock;
	struct block *blocks[WAYS]; /* most recently used first */
};

struct run_cache {
	struct set sets[SETS];
};

int run_cache_new(struct run_cache **ret)
{
	struct run_cache *cache = calloc(1, sizeof(*cache));
	if (!cache)
		return -ENOMEM;
	for (unsigned i = 0; i < SETS; i++)
		mutex_init(&cache->sets[i].lock, "tree.run_cache");
	*ret = cache;
	return 0;
}

void block_put(struct block *block)
{
	if (block && atomic_fetch_sub(&block->users, 1) == 1)
		free(block);
}

void run_cache_free(struct run_cache *cache)
{
	if (!cache)
		return;
	for (unsigned i = 0; i < SETS; i++) {
		for (unsigned j = 0; j < WAYS; j++)
			block_put(cache->sets[i].blocks[j]);
		mutex_done(&cache->sets[i].lock);
	}
	free(cache);
}

/* Consecutive blocks of a run map to consecutive sets. */
static struct set *set_of(struct run_cache *cache, uint32_t run, uint32_t number)
{
	return &cache->sets[(run * 977u + number) % SETS];
}

/* Under set.lock: removes the entry AT, and inserts BLOCK at the front. */
static void to_front(struct set *set, unsigned at, struct block *block)
{
	for (; at > 0; at--)
		set->blocks[at] = set->blocks[at - 1];
	set->blocks[0] = block;
}

struct block *run_cache_get(struct run_cache *cache, uint32_t run, uint32_t number)
{
	struct set *set = set_of(cache, run, number);
	struct block *found = nullptr;

	mutex_lock(&set->lock);
	for (unsigned i = 0; i < WAYS && !found; i++) {
		struct block *block = set->blocks[i];
		if (!block || block->run != run || block->number != number)
			continue;
		found = block;
		atomic_fetch_add(&found->users, 1);
		to_front(set, i, found);
	}
	mutex_unlock(&set->lock);
	return found;
}

/* Evicts the last block of a full set, and returns it unless a reader has it. */
static struct block *take_victim(struct set *set)
{
	mutex_lock(&set->lock);
	struct block *victim = set->blocks[WAYS - 1];
	set->blocks[WAYS - 1] = nullptr;
	mutex_unlock(&set->lock);
	return victim && atomic_fetch_sub(&victim->users, 1) == 1 ? victim : nullptr;
}

/*
 * Reuses the memory of the block that it will replace. Otherwise the cache would move into the malloc
 * arena of each thread that reads much, and leave its size behind in all others.
 */
struct block *block_new(struct run_cache *cache, uint32_t run, uint32_t number, size_t size)
{
	constexpr int GRAIN = 512; /* so that most blocks fit without a move */
	struct block *victim = cache ? take_victim(set_of(cache, run, number)) : nullptr;
	struct block *block = realloc(victim, sizeof(*block) + (size + GRAIN - 1) / GRAIN * GRAIN);

	if (!block) {
		free(victim);
		return nullptr;
	}
	atomic_init(&block->users, 1);
	atomic_init(&block->hint, 0);
	block->run = run;
	block->number = number;
	block->size = size;
	return block;
}

void run_cache_add(struct run_cache *cache, struct block *block)
{
	struct set *set = set_of(cache, block->run, block->number);

	atomic_fetch_add(&block->users, 1);
	mutex_lock(&set->lock);
	struct block *last = set->blocks[WAYS - 1];
	to_front(set, WAYS - 1, block);
	mutex_unlock(&set->lock);
	block_put(last);
}

void run_cache_drop(struct run_cache *cache, uint32_t run, size_t block_count)
{
	for (uint32_t number = 0; number < block_count && number < SETS; number++) {
		struct set *set = set_of(cache, run, number);
		unsigned kept = 0;
		mutex_lock(&set->lock);
		for (unsigned i = 0; i < WAYS; i++) {
			struct block *block = set->blocks[i];
			set->blocks[i] = nullptr;
			if (block && block->run == run)
				block_put(block);
			else
				set->blocks[kept++] = block;
		}
		mutex_unlock(&set->lock);
	}
	if (block_count >= SETS / 2) /* other arenas may hold the next blocks */
		(void)malloc_trim(0);
}
