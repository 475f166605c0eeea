/*
 * Whether a mount can take old contents. A file that is rewritten in place is emptied first, so the
 * caller must know that before it begins.
 */
#ifndef PROTOFS_ADMIN_HISTORY_ROOM_H
#define PROTOFS_ADMIN_HISTORY_ROOM_H

#include <sys/stat.h>

#include "admin/history/subject.h"

/* A sequence of changes. Starts zeroed. Bytes count as in demand_bytes_of(). */
struct room {
	int64_t growth; /* so far; the caller adds the changes that the quota cannot refuse */
	int64_t peak;   /* the greatest GROWTH after a copy */
	uint64_t copies;
};

/* Adds a file that loses PRESENT_BYTES, and then gets OLD_BYTES, which it shares with another file. */
void room_add(struct room *room, uint64_t present_bytes, uint64_t old_bytes);
/* -EDQUOT or -ENOSPC, with a text that says that nothing was changed. Reserves nothing. */
[[nodiscard]] int room_check(const struct room *room, const struct subject *subject,
			     struct reterr *err);
/* The same for one file, just before it is emptied, since other writers take space too. */
[[nodiscard]] int room_check_file(const struct subject *subject, const struct stat *present,
				  uint64_t old_bytes);
/* -EROFS, with the cause. */
[[nodiscard]] int room_check_writable(const struct subject *subject, struct reterr *err);

#endif
