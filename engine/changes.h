/* The change feed and totals, with which a caller follows the segments without visiting all of them. */
#ifndef PROTOFS_ENGINE_CHANGES_H
#define PROTOFS_ENGINE_CHANGES_H

#include "engine/engine.h"

/* Called without a lock. A negative result, which must not be -ESTALE, ends the walk. */
typedef int engine_change_fn(void *arg, uint32_t number, const struct uuid *uuid);

/*
 * Calls FN once, by rising number, for each segment that may have been created, have grown, become
 * final or been removed since *CURSOR, and advances the cursor.
 * -ESTALE  *CURSOR is 0 or too old. It is advanced, and the caller visits all segments instead.
 * Any other error leaves the cursor unchanged.
 */
[[nodiscard]] int engine_changes(struct engine *e, uint64_t *cursor, engine_change_fn *fn,
				 void *arg);

/* The tree's segments are those of its classes, and imports with the ordered UUIDs that it makes. */
struct engine_shares {
	uint64_t file_bytes;     /* in the tree's segments and those with auxiliary files */
	uint64_t other_bytes;    /* in the rest, except for root batches */
	uint32_t other_segments; /* not the tree's, empty ones included */
};

/* Visits only the open segments. */
struct engine_shares engine_shares(struct engine *e);

#endif
