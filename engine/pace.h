/*
 * Bulk work shares the disk with commits: it gets about half of it while programs commit, and all
 * of it otherwise. Work that a commit waits for is not paced. disk/pacer.h has the method.
 */
#ifndef PROTOFS_ENGINE_PACE_H
#define PROTOFS_ENGINE_PACE_H

#include "engine/engine.h"

/*
 * Accounts for SIZE bytes that the caller reads or writes, and sleeps for at most half a second.
 * The caller holds no lock that a commit needs. Pieces above 1 MiB reach the disk in bursts.
 */
void engine_pace(struct engine *e, uint64_t size);
/* The same for a caller that sleeps by itself. Returns for how long. */
uint64_t engine_pace_ms(struct engine *e, uint64_t size);

#endif
