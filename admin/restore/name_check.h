/*
 * Finds out whether a copy in the formats 5 to 8 has the names that its point lists. Each has a checksum
 * of its own, because a copy may also have names that were deleted since: cp keeps them.
 */
#ifndef PROTOFS_ADMIN_RESTORE_NAME_CHECK_H
#define PROTOFS_ADMIN_RESTORE_NAME_CHECK_H

#include "codec/point_file.h"
#include "tree/records/nested.h"

/* Of the symlink PATH, which is relative to atoms/in, and its TARGET. */
uint32_t name_checksum(const char *path, struct slice target);

constexpr int NAME_CHECK_TEXT_SIZE = 4 * NESTED_PATH_SIZE;

struct name_cursor {
	size_t index;
	const char *rest; /* of point_names.list */
};

struct name_check {
	struct point_names wanted; /* borrowed */
	bool *found;               /* for each checksum */
	uint64_t missing;
	struct name_cursor first; /* no name before it is missing */
};

/* All of WANTED start as missing. RET needs name_check_done() even after an error. */
[[nodiscard]] int name_check_init(struct name_check *ret, const struct point_names *wanted);
void name_check_done(struct name_check *check); /* accepts a zeroed one */

/* Notes that a name is present. Returns whether it is wanted, as any is if the point only counts. */
bool name_check_add(struct name_check *check, uint32_t checksum);
/* CURSOR starts as a copy of FIRST. RET is escaped. Finds nothing if the point only counts. */
bool name_check_next_missing(const struct name_check *check, struct name_cursor *cursor,
			     char ret[static NAME_CHECK_TEXT_SIZE]);
/* Returns 0, or -ENODATA with the number of missing names and one of them. */
int name_check_explain(struct name_check *check, struct reterr *why);

#endif
