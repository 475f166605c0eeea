/* The root batches of a store. engine/history.h has their interface. */
#ifndef PROTOFS_ENGINE_HISTORY_BATCHES_H
#define PROTOFS_ENGINE_HISTORY_BATCHES_H

#include <pthread.h>
#include <stdatomic.h>

#include "base/lock.h"
#include "engine/history.h"

constexpr int ROOT_BATCH_FORMAT = 0x8b; /* of a batch's only frame */

struct batch_index {
	atomic_bool reported; /* a corrupt record of the root log */
	struct mutex lock;
	struct loaded_batch *cached; /* lock: the last one that was read, or nullptr */
};

struct batch_writer {
	atomic_bool started;
	atomic_bool due; /* a batch may be missing or obsolete */
	struct mutex lock;
	pthread_cond_t changed;
	bool writing; /* lock: the latch on the batches, held across I/O */
	bool failed;  /* WRITING: the last pass reported an error */
};

/* ---- read.c ---- */

void batch_index_init(struct batch_index *index);
void batch_index_done(struct batch_index *index);
/* Iterates over the batches, complete or not. INFO starts zeroed. */
struct engine_segment *batch_next(struct engine *e, struct engine_segment_info *info,
				  struct root_batch *ret);

/* ---- adopt.c ---- */

/* ---- write.c ---- */

void batch_writer_init(struct batch_writer *writer);
void batch_writer_done(struct batch_writer *writer);
/* Roots were pruned, or have completed a batch. */
void batch_writer_wake(struct engine *e);
/* For the sealer: does some of the work. Returns whether more is left. */
bool batch_writer_step(struct engine *e);

#endif
