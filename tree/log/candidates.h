/*
 * The UUIDs of the segments that may belong to the log, sorted. A follower looks for the newest one
 * whenever bytes arrive, so a search visits only the segments that were created since the last.
 */
#ifndef PROTOFS_TREE_LOG_CANDIDATES_H
#define PROTOFS_TREE_LOG_CANDIDATES_H

#include "base/lock.h"
#include "engine/engine.h"

struct candidate_list {
	struct uuid *uuids; /* ascending; includes removed segments until the array is full */
	size_t count, capacity;
};

struct candidates {
	struct mutex lock;    /* of all below; precedes only the engine's locks */
	uint32_t number_last; /* the lists cover the engine's segments up to this one */
	struct candidate_list own, restored;
	uint64_t visited; /* segments examined so far */
};

void candidates_init(struct candidates *candidates);
void candidates_done(struct candidates *candidates);

/* A restored segment has lost its class, but only the tree's segments have time-ordered UUIDs. */
static inline bool may_be_log(const struct engine_segment_info *info, bool restored)
{
	if (restored)
		return info->class == ENGINE_CLASS_RESTORED && uuid_is_ordered(&info->uuid);
	return info->class == ENGINE_CLASS_TREE_LOG;
}

/* Finds the newest candidate with a UUID below BELOW (nullptr: any). Returns 1, 0 or -ENOMEM. */
[[nodiscard]] int candidates_before(struct candidates *candidates, struct engine *e, bool restored,
				    const struct uuid *below, struct engine_segment **ret);

#endif
