/*
 * Node ids that no longer stand for their file. The file has another id, so the kernel takes it for another file, with its own
 * pages, locks and inode number. Whoever has the old one open gets ESTALE.
 *
 * SQLite needs this when a member stops writing. It takes a lock on its WAL index for proof that the index is valid, and an
 * unchanged inode number for proof that its database is still the same. Neither holds once another member has written. A connection
 * from before could then lead new ones astray, or leave a journal that undoes what the other member has committed.
 *
 * The table changes between two roles only, so it has no lock. It keeps 8 bytes for each file until the unmount.
 */
#ifndef PROTOFS_FS_RETIRED_H
#define PROTOFS_FS_RETIRED_H

#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"

struct retired {
	uint64_t *ids; /* the present id of each file that had another one, in the order of their first ids */
	size_t count, capacity;
};

/* The id that the file of the tree has now. ID is any that it has had. */
uint64_t retired_present_id(const struct retired *retired, uint64_t id);

/* The file of ID gets a new id, unless ID is retired already. -ENOMEM. */
MUST_CHECK int retired_add(struct retired *retired, uint64_t id);

void retired_done(struct retired *retired);

#endif
