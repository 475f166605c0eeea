/*
 * Each backup leaves a bookmark in its store: a number that the backup records too. A copy of the store's
 * directory, or a snapshot of its machine, has the same UUID and lineage as the original. But it has the
 * bookmark only if it was taken after that backup.
 */
#ifndef PROTOFS_BASE_BOOKMARK_H
#define PROTOFS_BASE_BOOKMARK_H

#include <stdint.h>

#include "base/attr.h"

enum { BOOKMARKS_MAX = 4096 }; /* a further one replaces the oldest */

/* Durably adds a bookmark to the directory STORE. Several processes may do so at once. */
MUST_CHECK int bookmark_add(const char *store, uint64_t *ret);
/* Returns 1 if STORE has BOOKMARK, else 0, or -errno. */
MUST_CHECK int bookmark_find(const char *store, uint64_t bookmark);

#endif
