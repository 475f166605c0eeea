/* The flusher, sealer and writer threads. */
#ifndef PROTOFS_ENGINE_WRITE_BACKGROUND_H
#define PROTOFS_ENGINE_WRITE_BACKGROUND_H

#include <pthread.h>
#include <stdatomic.h>

#include "base/lock.h"
#include "engine/engine.h"

struct background {
	struct mutex lock; /* of all but the threads */
	pthread_cond_t flusher_wake, sealer_wake, writer_wake;
	bool stop;
	bool flush_now; /* much is pending, or the pool is empty */
	bool seal_now;
	bool write_now;
	atomic_bool
		dirty; /* a commit is due; a thread that wakes the flusher sets it under the lock */

	pthread_t threads[3]; /* used only by the engine's open and close */
	unsigned thread_count;
};

void background_init(struct background *background);
void background_done(struct background *background);

[[nodiscard]] int background_start(struct engine *e);
void background_stop(struct engine *e);
void background_flush(struct engine *e); /* wake the flusher now */
void background_dirty(struct engine *e); /* schedule a background commit */
void background_seal(struct engine *e);
/*
 * When the sealer cannot keep up: does some of its work. No lock held; the caller may own an
 * APPENDING.
 */
void background_relieve(struct engine *e);
void background_write(struct engine *e); /* wake the writer thread */

#endif
