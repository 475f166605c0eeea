/*
 * Each backup leaves a bookmark in its store: a number that the backup records too. A copy of the store's
 * directory, or a snapshot of its machine, has the same UUID and lineage as the original. But it has the
 * bookmark only if it was taken after that backup.
 */
#ifndef PROTOFS_BASE_MODEL_BOOKMARK_H
#define PROTOFS_BASE_MODEL_BOOKMARK_H

#include <stdint.h>

#include "base/model/lineage.h"

constexpr int BOOKMARKS_MAX = 4096; /* a further one replaces the oldest */

/*
 * Durably adds a bookmark to the directory STORE. It continues the series of PREVIOUS, unless that is 0.
 * Several processes may do so at once.
 */
[[nodiscard]] int bookmark_add(const char *store, uint64_t previous, uint64_t *ret);
/* Returns 1 if STORE has BOOKMARK, else 0, or -errno. */
[[nodiscard]] int bookmark_find(const char *store, uint64_t bookmark);
/* Adds to LINEAGE the bookmarks that STORE had at TIME_NS. An unreadable file counts as empty. */
void bookmark_hand_on(const char *store, uint64_t time_ns, struct lineage *lineage);

#endif
