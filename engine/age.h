/*
 * What keeps a store from wearing out as it creates and removes segments. These functions weaken
 * promises of engine.h, so the installed library neither calls nor exports them.
 */
#ifndef PROTOFS_ENGINE_AGE_H
#define PROTOFS_ENGINE_AGE_H

#include "engine/engine.h"

constexpr int ENGINE_NUMBER_MAX = (1 << 25) - 1;
constexpr int ENGINE_RENUMBER_ABOVE = 1 << 23; /* so every mount can create 25 million segments */

/*
 * Before engine_open(): if a segment's number exceeds ENGINE_RENUMBER_ABOVE, numbers all segments
 * from 1 again, in the same order. Locks the store for writing. Returns 1 if it has renumbered. After
 * an error or a crash, all numbers are old or all are new.
 */
[[nodiscard]] int engine_renumber(struct disk *disk, struct reterr *err);

/*
 * From now on, removed segments lose their memory. A handle stays safe to use, and keeps its number.
 * But 256 removals later its UUID and the rest of its engine_segment_info may turn to zeros.
 */
void engine_free_removed(struct engine *e);

/*
 * From now on, the oldest wholly evicted segments of the tree lose their local checksums, and count
 * as inherited. Call it right after engine_open(), and never for the store of a cluster member, where
 * any segment may have to grow again.
 *
 * REMOTE_VERIFIES returns 1 if the remote has a checksum for each object of SEGMENT, and 0 to keep
 * its files. After -EAGAIN it is asked again, at the latest upon engine_shed_resume(). It is called
 * by a background thread until the engine closes, and must not block.
 */
typedef int engine_verifies_fn(void *arg, const struct uuid *segment);
void engine_shed_evicted(struct engine *e, engine_verifies_fn *remote_verifies, void *arg);
void engine_shed_resume(struct engine *e);

#endif
