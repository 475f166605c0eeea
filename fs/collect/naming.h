/*
 * The write barrier between changes of names and the collector. The collector scans the names once,
 * and learns here of the atoms that were named meanwhile. It removes a segment only while no change
 * is in progress, so an atom whose name is still to be written is safe too.
 *
 *    IDLE <-> WATCHED -> DRAINING -> FROZEN -> WATCHED
 *
 *    IDLE      no collector; changes are only counted
 *    WATCHED   each change records its atom, as in the next state
 *    DRAINING  the collector waits for the changes in progress. A new change pauses, but only
 *              briefly, because one of those may be waiting for its thread
 *    FROZEN    no change is in progress, and a new one waits
 */
#ifndef PROTOFS_FS_COLLECT_NAMING_H
#define PROTOFS_FS_COLLECT_NAMING_H

#include <pthread.h>

#include "base/buf.h"
#include "base/lock.h"

struct engine_pointer;

enum naming_state { NAMING_IDLE, NAMING_WATCHED, NAMING_DRAINING, NAMING_FROZEN };

struct naming {
	struct mutex lock; /* a leaf; guards all below */
	pthread_cond_t moved;
	enum naming_state state;
	unsigned changes; /* in progress */
	struct buf named; /* struct engine_pointer */
	int error;        /* NAMED is incomplete */
};

void naming_init(struct naming *naming);
void naming_done(struct naming *naming);

/*
 * These enclose each change that creates or moves a name, and the append of its atom. Changes may
 * overlap, nest and block. NAMED is the atom that has got a name, or nullptr.
 */
void naming_begin(struct naming *naming);
void naming_end(struct naming *naming, const struct engine_pointer *named);

/* The rest is for one collector, between these two calls. -EBUSY there is another. */
[[nodiscard]] int naming_watch(struct naming *naming);
void naming_unwatch(struct naming *naming);
/* Takes a recorded atom and returns 1, or returns 0. -EFBIG, -ENOMEM: some were not recorded. */
[[nodiscard]] int naming_take(struct naming *naming, struct engine_pointer *ret);
/* -EBUSY changes were in progress for all of WAIT_MS. */
[[nodiscard]] int naming_freeze(struct naming *naming, uint64_t wait_ms);
void naming_thaw(struct naming *naming);

#endif
