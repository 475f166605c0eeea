/* Lets the layers above keep in lost+found/ what their repairs drop. */
#ifndef PROTOFS_ENGINE_SET_ASIDE_H
#define PROTOFS_ENGINE_SET_ASIDE_H

#include "engine/engine.h"

/*
 * Calls FN, in order, for the pieces of SEGMENT from offset FROM on that are neither corrupt nor
 * lost. A piece has at most ENGINE_PAGE_SIZE bytes. Returns FN's error, or the remote's.
 */
typedef int engine_piece_fn(void *arg, const void *data, size_t size, uint64_t offset);
[[nodiscard]] int engine_read_intact(struct engine *e, struct engine_segment *segment,
				     uint64_t from, engine_piece_fn *fn, void *arg);

/* Durably copies those pieces, if there are any, to the sparse file lost+found/UUID.FROM. */
[[nodiscard]] int engine_set_aside(struct engine *e, struct engine_segment *segment, uint64_t from);

#endif
