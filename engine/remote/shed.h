/* Bounds the files that evicted segments leave on the disk. Call these functions without a lock. */
#ifndef PROTOFS_ENGINE_REMOTE_SHED_H
#define PROTOFS_ENGINE_REMOTE_SHED_H

#include <stdatomic.h>

#include "base/lock.h"
#include "engine/age.h"
#include "engine/engine.h"

constexpr int SHED_KEPT_MAX = 256;  /* wholly evicted segments that keep their tables */
constexpr int SHED_DISK_SHARE = 16; /* which take at most this fraction of disk_max */

struct shed_queue {
	atomic_bool enabled;
	engine_verifies_fn *remote_verifies; /* set before ENABLED */
	void *arg;
	atomic_bool failing;      /* the last attempt has failed, and that is reported */
	struct mutex lock;        /* of all below; precedes a segment's */
	struct shed_entry *items; /* wholly evicted segments, oldest first */
	size_t count, capacity;
};

void shed_init(struct shed_queue *queue);
void shed_done(struct shed_queue *queue);
void shed_note_evicted(struct engine_segment *segment);
/* Sheds the oldest segment if too many have tables. Returns whether to call it again at once. */
bool shed_step(struct engine *e);

#endif
