/*
 * Resident segments are never evicted. Without its metadata, a store could not read the changes
 * that only it has. The tree's runs and log segments are resident until the tree says otherwise.
 */
#ifndef PROTOFS_ENGINE_RESIDENT_H
#define PROTOFS_ENGINE_RESIDENT_H

#include "engine/engine.h"

/* Applies until the engine is closed. Lock-free. */
void engine_set_resident(struct engine_segment *segment, bool resident);

/*
 * The disk usage that counts against disk_max. Resident segments count for at most half of that
 * limit: the deletions and checkpoints that shrink them need space too.
 */
uint64_t engine_disk_charged(struct engine *e);

/*
 * The tree appends under its locks, so its segments may exceed disk_max by a slack before an append
 * waits. Returns how much file data it may accept now, which includes half of the slack; 0 above disk_max.
 */
uint64_t engine_room(struct engine *e);
/* Waits for eviction if there is no room. 0: check again; -ENOSPC. */
MUST_CHECK int engine_await_room(struct engine *e);

/* engine_options.disk_max; 0: no limit. */
uint64_t engine_disk_max(const struct engine *e);

/* As engine_disk_available(), without the space that the reserve has released for the moment. */
uint64_t engine_disk_unreserved(struct engine *e, uint64_t *ret_total);

#endif
