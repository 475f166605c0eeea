/*
 * What the files of a mount mean for eviction: which parts are in use, and which must stay.
 *
 * The engine does not know files. While some are pinned, the mount repeats a *survey*, which names
 * the parts to spare. A part may then be evicted only if the last survey began after it was sealed,
 * and has not spared it. A store that is above its limit waits for a survey for at most 20 s.
 *
 * Nothing here is stored. All functions are thread-safe, but surveys must not overlap.
 */
#ifndef PROTOFS_ENGINE_RETENTION_H
#define PROTOFS_ENGINE_RETENTION_H

#include "engine/engine.h"

/* For engine_read(): the read is for an upload or a peer, so it does not make the part recent. */
constexpr int ENGINE_READ_UNTOUCHED = 1 << 22;

/* Makes the part that holds OFFSET the most recently used one. */
void engine_touch(struct engine_segment *segment, uint64_t offset);

/* Whether eviction heeds surveys. If files are pinned, set it before eviction starts. */
void engine_require_surveys(struct engine *e, bool required);
/* Whether eviction has looked for parts since the last survey. */
bool engine_wants_survey(const struct engine *e);

void engine_survey_begin(struct engine *e);
/* Touches the part that holds OFFSET, and keeps it until a later survey has ended. */
void engine_spare(struct engine_segment *segment, uint64_t offset);
/* RETAINED is the size of the spared parts that are already uploaded. */
void engine_survey_end(struct engine *e, uint64_t retained);
uint64_t engine_retained(const struct engine *e);

/* Describes the part at START as engine_parts() does. False if it cannot be evicted now. */
bool engine_part_evictable(struct engine_segment *segment, uint64_t start, struct engine_part *ret);

#endif
