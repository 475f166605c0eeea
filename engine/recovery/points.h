/* Recovery points. Call these functions without a lock. */
#ifndef PROTOFS_ENGINE_RECOVERY_POINTS_H
#define PROTOFS_ENGINE_RECOVERY_POINTS_H

#include <pthread.h>
#include <stdatomic.h>

#include "base/lock.h"
#include "engine/engine.h"

struct part;

struct points {
	struct mutex lock;      /* of all below */
	pthread_cond_t changed; /* a point was released, or space was freed */
	struct point *newest;
	struct engine_segment *retired; /* still pinned; newest first */
	uint32_t log;                   /* the number of the tree's newest log segment, or 0 */
	uint64_t taken;                 /* since the open */
	atomic_ullong frees;            /* purges and closed parts so far; read without the lock */
	unsigned purging;               /* threads that are deleting segments */
	atomic_ullong unpurged;         /* the bytes of the segments that they have yet to begin */
	unsigned closing;               /* parts of deleted segments that are still in use */
};

void points_init(struct points *points);
void points_done(struct points *points);

/* No lock held, before the first append to a log segment of the tree: keeps it out of earlier points. */
void points_begin_log(struct engine_segment *segment);
/* Hides SEGMENT, whose removal is durable. Returns true if a point pins it and will purge it. */
bool points_retire(struct engine_segment *segment);
/*
 * A deleted file keeps its space while a reader or a background thread has it open. This makes
 * engine_pins_reclaim() wait for PART's last part_unref().
 */
void points_await_close(struct engine *e, struct part *part);
/* Purges the retired segments with UUID, and breaks their points. */
void points_free_uuid(struct engine *e, const struct uuid *uuid);
/* Breaks all points and detaches them from E. */
void points_close(struct engine *e, bool purge);

#endif
