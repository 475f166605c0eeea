/*
 * The block cache's share of the disk. The cache has a guaranteed size, and borrows beyond it what the
 * parts leave. Writers take borrowed space back at once, which needs no bucket.
 */
#ifndef PROTOFS_ENGINE_BUDGET_H
#define PROTOFS_ENGINE_BUDGET_H

#include <stdint.h>

/* The free space that a store which evicts offers. A bucket has no size to report. */
constexpr uint64_t BUCKET_FREE_SIZE = UINT64_C(1) << 50;

struct engine;

struct engine_cache_usage {
	uint64_t borrowed, pinned;
};

/* The callbacks get engine_options.room_arg, in any thread. */
struct engine_cache {
	struct engine_cache_usage (*usage)(void *arg);
	/* The bytes beyond its guaranteed size that were read repeatedly, last at TIME_NS or later. */
	uint64_t (*hot_since)(void *arg, uint64_t time_ns);
	/* Shrinks the cache to engine_cache_room(). */
	void (*fit)(void *arg, uint64_t wanted);
	uint64_t free_min; /* what the store leaves free for other programs */
};

/* CACHE must outlive the engine. No segment's lock may be held for the other functions. */
void engine_set_cache(struct engine *e, const struct engine_cache *cache);

/* The space that writers must leave free because no eviction does: free_min, or 0. */
uint64_t engine_free_min_unevicted(const struct engine *e);

struct engine_cache_room {
	uint64_t disk;   /* what the cache may borrow of the disk */
	uint64_t limit;  /* what it may borrow of a fixed limit, or UINT64_MAX */
	uint64_t shared; /* the space of the disk that the cache and evictable parts can have */
};

/* WANTED bytes are about to be written or promised. False: the disk does not report its space. */
bool engine_cache_room(struct engine *e, uint64_t wanted, struct engine_cache_room *ret);
uint64_t engine_cache_borrowed(struct engine *e);
/* Takes back what the parts need now, and WANTED more bytes. Returns whether that freed anything. */
bool engine_cache_shrink(struct engine *e, uint64_t wanted);
/* The space that parts which were last used before TIME_NS should yield to the cache. */
uint64_t engine_cache_demand(struct engine *e, uint64_t time_ns);

#endif
