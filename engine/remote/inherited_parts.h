/*
 * The parts of an inherited segment. They cover it without gaps, and locate.h has their states.
 *
 * The list changes under the segment's lock, while no other thread owns SEALING.
 */
#ifndef PROTOFS_ENGINE_REMOTE_INHERITED_PARTS_H
#define PROTOFS_ENGINE_REMOTE_INHERITED_PARTS_H

#include "engine/core.h"

/* At open: replaces the one absent part by those that the disk has. */
[[nodiscard]] int inherited_parts_load(struct engine_segment *segment);
/* Owns SEALING: ABSENT is now a sealed part up to END. -ENOMEM. */
[[nodiscard]] int inherited_parts_add(struct engine_segment *segment, struct part *absent,
				      uint64_t end);
/* Appends an empty absent part, unless the last one is absent. -ENOMEM. */
[[nodiscard]] int inherited_parts_extend(struct engine_segment *segment);
/* Exchanges the reference to *PART, whose files are unusable, for one to an absent part. -ENOMEM. */
[[nodiscard]] int inherited_parts_bypass(struct engine_segment *segment, struct part **part,
					 const struct reterr *why);
/* Owns SEALING: durably deletes all its files, which leaves one absent part. */
[[nodiscard]] int inherited_parts_drop(struct engine_segment *segment);

#endif
