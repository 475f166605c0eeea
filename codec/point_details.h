/*
 * What a recovery point has beside its segments and its newest root: the fixed settings, the earlier
 * roots, and the times of the atoms. These are optional members of a point file.
 */
#ifndef PROTOFS_CODEC_POINT_DETAILS_H
#define PROTOFS_CODEC_POINT_DETAILS_H

#include "engine/history.h"

/* Zeroed: none are recorded. */
struct point_details {
	uint64_t block_size;
	bool compressed;
	struct root_history history;
	struct segment_times *times; /* by UUID */
	size_t count, capacity;
};

/* These fill a zeroed RET, which needs point_details_done() even after a failure. */
[[nodiscard]] int point_details_of(struct engine *e, const struct engine_point *point,
				   struct point_details *ret);
[[nodiscard]] int point_details_copy(const struct point_details *details,
				     struct point_details *ret);
[[nodiscard]] int point_details_parse(struct slice text, struct point_details *ret); /* -EINVAL */
void point_details_done(struct point_details *details);

/* Call it in the order of the UUIDs. */
[[nodiscard]] int point_details_add(struct point_details *details,
				    const struct segment_times *times);
/* The times are 0 if they are not recorded. */
struct segment_times point_details_times(const struct point_details *details,
					 const struct uuid *segment);

/* Writes the members into an open map. */
void point_details_members(struct json_writer *w, const struct point_details *details);

#endif
