/* The attributes of a file, or of a directory and everything below it. Functions return -errno. */
#ifndef PROTOFS_ADMIN_HISTORY_INVENTORY_H
#define PROTOFS_ADMIN_HISTORY_INVENTORY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"

struct inventory_entry {
	char *path;     /* "" for the file or directory itself, else with a leading slash */
	uint64_t inode; /* in the tree; 0 if unknown */
	uint64_t size;
	int64_t mtime_ns, ctime_ns;
	uint32_t mode, uid, gid;
	bool opaque; /* this user may not list it, or another mount covers it */
	char change; /* in a list of changes: '+', '-' or 'M' */
};

/* Starts zeroed. Once sorted, each directory directly precedes its contents. */
struct inventory {
	struct inventory_entry *entries;
	size_t count, capacity;
};

void inventory_done(struct inventory *inventory);
/* Adds ENTRY with a copy of PATH. -E2BIG there are too many. */
MUST_CHECK int inventory_add(struct inventory *inventory, struct inventory_entry entry,
			     const char *path);
void inventory_sort(struct inventory *inventory);

/*
 * Adds the entries that TO has lost, gained or changed to CHANGES, unless that is NULL. Returns 1 if
 * there are any. A new type is a removal and then an addition. Omits what is opaque on either side.
 */
MUST_CHECK int inventory_compare(const struct inventory *from, const struct inventory *to,
				 struct inventory *changes);

#endif
