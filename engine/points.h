/* Recovery points. Call these functions without a lock. */
#ifndef PROTOFS_ENGINE_POINTS_H
#define PROTOFS_ENGINE_POINTS_H

#include <pthread.h>

#include "engine/engine.h"

struct points {
	pthread_mutex_t lock;   /* of all below */
	pthread_cond_t changed; /* a point was released, or a purge ended */
	struct point *newest;
	struct engine_segment *retired; /* still pinned; newest first */
	uint64_t taken, purges;         /* since the open */
	unsigned purging;               /* threads that are deleting segments */
};

void points_init(struct points *points);
void points_done(struct points *points);

/* Hides SEGMENT, whose removal is durable. Returns true if a point pins it and will purge it. */
bool points_retire(struct engine_segment *segment);
/* Purges the retired segments with UUID, and breaks their points. */
void points_free_uuid(struct engine *e, const struct uuid *uuid);
/* Breaks all points and detaches them from E. */
void points_close(struct engine *e, bool purge);

#endif
