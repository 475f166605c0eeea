/* Creating a part takes four flushes. The tree appends under its locks, so it creates parts early. */
#ifndef PROTOFS_ENGINE_PREPARE_H
#define PROTOFS_ENGINE_PREPARE_H

#include "engine/engine.h"

/*
 * Creates the first part of a segment from engine_segment_begin(), unless an append has done so.
 * A full disk is left to that append, which can make space. Recovery drops an empty segment.
 */
[[nodiscard]] int engine_segment_prepare(struct engine *e, struct engine_segment *segment);

#endif
