/* Change notifications. */
#ifndef PROTOFS_ENGINE_SEGMENT_LISTEN_H
#define PROTOFS_ENGINE_SEGMENT_LISTEN_H

#include <pthread.h>
#include <stdatomic.h>

#include "base/lock.h"
#include "engine/engine.h"

struct listener {
	engine_changed_fn *fn; /* may be nullptr */
	void *arg;
};

struct listeners {
	struct mutex lock;   /* of all below */
	pthread_cond_t idle; /* CALLS became 0 */
	struct listener slots[ENGINE_LISTENERS];
	unsigned calls;  /* in progress */
	atomic_bool any; /* a slot is in use; also read without the lock */
};

void listeners_init(struct listeners *listeners);
void listeners_done(struct listeners *listeners);

/* Durable bytes, roots or the set of segments changed. No lock held. */
void engine_changed(struct engine *e);

#endif
