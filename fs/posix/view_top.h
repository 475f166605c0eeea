/*
 * The names that protofs has in the top directory beside those of its users: space, wal, atoms, roots, .ctl. They are
 * always found. Stores that were made when there was nothing else there go on listing them.
 */
#ifndef PROTOFS_FS_POSIX_VIEW_TOP_H
#define PROTOFS_FS_POSIX_VIEW_TOP_H

#include "fs/core/view.h"

enum { TOP_POSITIONS = 16 }; /* of a listing, for them; those of users' files follow */

/* The node of NAME, or 0. */
uint64_t top_find(const char *name);
/* Lists them behind OFFSET, if they are listed. RET_FULL: there was no more room. */
MUST_CHECK int top_list(struct fs_request *request, uint64_t offset, struct listing *listing,
			bool *ret_full);
/* How many directories among them are listed. */
unsigned top_count(const struct fs *fs);

#endif
