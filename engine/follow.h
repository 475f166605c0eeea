/*
 * Moves a clone to a later state of its remote. The engine must have been opened as
 * ENGINE_FOLLOWER: the clone then accepts these calls, engine_history_adopt() and engine_copy_remove(),
 * and stays read-only for everything else. Each change is durable on return.
 * One caller at a time, beside any readers.
 */
#ifndef PROTOFS_ENGINE_FOLLOW_H
#define PROTOFS_ENGINE_FOLLOW_H

#include "engine/engine.h"

/*
 * Adds the segment, or gives it the new length. One that grows keeps its local parts.
 * -EINVAL invalid, or not a following clone.
 */
[[nodiscard]] int engine_follow_segment(struct engine *e, const struct engine_inherited *inherited,
					struct reterr *err);
/*
 * Makes a non-empty segment of a former owner an inherited one. Unless KEEP, its parts are deleted.
 */
[[nodiscard]] int engine_follow_disown(struct engine *e, struct engine_segment *segment, bool keep,
				       struct reterr *err);

/* Records for good that this clone was once the owner. */
[[nodiscard]] int engine_mark_former_owner(struct engine *e, struct reterr *err);
bool engine_is_former_owner(struct engine *e);

/* Like COUNT calls of engine_inherit(), but with a few flushes in all. After a failure some may exist. */
[[nodiscard]] int engine_inherit_all(struct engine *e, const struct engine_inherited *inherited,
				     size_t count, struct reterr *err);
/* Marks a clone under construction as fixed: it shows a chosen state, and must never move. */
[[nodiscard]] int engine_fix_clone(struct engine *e, struct reterr *err);

/*
 * Makes the point (accepts nullptr) pin the segments up to number LAST, also those that do not exist yet. Only
 * for a point that is a mere pin, which no other thread reads. Any engine accepts it.
 */
void engine_point_pin_up_to(struct engine_point *handle, uint32_t last);

#endif
