/*
 * The limit on disk usage, disk_max, inside the engine. resident.h has its interface.
 *
 *   limit      BYTES                       above it, once a wait for eviction has failed
 *   none       0
 *   fixed      engine_options.disk_max     appends fail
 *   automatic  0 until the disk is short;  appends go on until the disk is full;
 *              then follows its free space with free_min, they fail
 *
 * free_min lowers a fixed limit to the automatic one. Without a limit, appends fail at free_min.
 */
#ifndef PROTOFS_ENGINE_SPACE_LIMIT_H
#define PROTOFS_ENGINE_SPACE_LIMIT_H

#include <stdatomic.h>

#include "engine/budget.h"
#include "engine/engine.h"

struct disk_limit {
	atomic_uint_least64_t bytes;
	atomic_uint_least64_t floor;                      /* see engine_limit_leave() */
	_Atomic(const struct engine_eviction *) eviction; /* may be nullptr */
	_Atomic(const struct engine_cache *) cache;       /* may be nullptr */
	atomic_uint_least64_t pinned;  /* in the cache; it lowers a fixed limit */
	atomic_uint_least64_t fitting; /* the most that free_min leaves of a fixed limit, or 0 */
	atomic_bool exceeded;          /* a wait has failed, and no append has found room since */
};

/* The length at which an open part ends, so that eviction frees space in small steps. */
uint64_t limit_part_size(const struct engine *e);
/* How many bytes a background download may add now. RET_TOTAL is the size of the disk. */
uint64_t limit_download_room(struct engine *e, uint64_t *ret_total);

/*
 * Owns APPENDING, no lock held: enforces the limit. Returns 1 if it waited, so the caller must
 * recheck the segment. -ENOSPC.
 */
[[nodiscard]] int limit_check(struct engine_segment *segment, struct reterr *err);

/*
 * Frees the space of retired segments, and waits a while for the uploader if appends may. Returns
 * whether to try again: meanwhile, the space may also have come from elsewhere.
 * FREES is points.frees from before the attempt that found no space.
 */
bool limit_reclaim_pinned(struct engine *e, uint64_t frees);

void limit_stats(struct engine *e, struct engine_stats *stats);

#endif
