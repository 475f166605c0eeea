/* What other modules need to know about the durability barrier (engine_set_keeper). */
#ifndef PROTOFS_ENGINE_BARRIER_H
#define PROTOFS_ENGINE_BARRIER_H

#include "engine/engine.h"

/* Whether commits wait for more than the local disk. */
bool engine_has_barrier(struct engine *e);

/* The size of the bucket's blocks if commits wait for the upload, else 0. */
uint64_t engine_barrier_block_size(struct engine *e);

/* As engine_commit_for(), but waits at KEEPER instead of the engine's barrier. nullptr: at none. */
[[nodiscard]] int engine_commit_at(struct engine *e, struct remote_keeper *keeper,
				   const struct engine_position *positions, size_t count,
				   const struct remote_caller *caller, struct reterr *err);

#endif
