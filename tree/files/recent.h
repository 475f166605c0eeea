/*
 * Copies of the pages that small commits have embedded in the log. A database soon reads or
 * rewrites such a page. The copy then saves a read, and shows whether the page has changed at all.
 *
 * A copy is found by the extent that stores it. Segments never change, so no copy can be stale.
 * The cache is direct-mapped, and holds up to 8 MiB: twice the default WAL of SQLite. Thread-safe.
 */
#ifndef PROTOFS_TREE_FILES_RECENT_H
#define PROTOFS_TREE_FILES_RECENT_H

#include "base/lock.h"
#include "tree/lsm/extent_map.h"

constexpr int RECENT_SLOTS = 2048;

struct recent_pages {
	struct mutex lock; /* a leaf */
	struct recent_page *slots[RECENT_SLOTS];
};

struct recent_key {
	uint64_t serial;      /* of the open file */
	uint64_t number;      /* of the page in that file */
	struct extent stored; /* that page alone */
};

void recent_init(struct recent_pages *recent);
void recent_done(struct recent_pages *recent);
/* BYTES is a whole page, padded with zeros. Without memory, no copy is kept. */
void recent_put(struct recent_pages *recent, const struct recent_key *key, const uint8_t *bytes);
/* Both return false if there is no copy. */
bool recent_get(struct recent_pages *recent, const struct recent_key *key, size_t offset,
		size_t size, uint8_t *ret_bytes);
bool recent_equals(struct recent_pages *recent, const struct recent_key *key, const uint8_t *bytes);

#endif
