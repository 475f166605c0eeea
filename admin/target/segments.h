/* The segments of a target as an array, for subcommands that process all of them. */
#ifndef PROTOFS_ADMIN_TARGET_SEGMENTS_H
#define PROTOFS_ADMIN_TARGET_SEGMENTS_H

#include <stddef.h>
#include <stdint.h>

#include "admin/target/inspect.h"

struct segments {
	struct target_segment *items;
	size_t count;
	uint64_t bytes; /* total of durable bytes */
};

[[nodiscard]] int segments_list(struct target *target, struct segments *ret, struct reterr *err);
/* Sorts them by UUID, as segments_find() requires. That returns nullptr if UUID is not among them. */
void segments_sort(struct segments *segments);
const struct target_segment *segments_find(const struct segments *segments,
					   const struct uuid *uuid);
void segments_done(struct segments *segments);

#endif
