/*
 * Node ids that no longer stand for their file. The file has another id, so the kernel takes it for another file, with its own
 * pages, locks and inode number. Whoever has the old one open, or as its working directory, gets ESTALE.
 *
 * Databases need this when a member stops writing. SQLite and LMDB take a lock on their shared memory for proof that it is valid, and
 * SQLite an unchanged inode number for proof that its database is still the same. Neither holds once another member has written. A
 * process from before could then lead new ones astray, or undo what the other member has committed.
 *
 * The table changes between two roles only, so it has no lock. It keeps 8 bytes for each file until the unmount.
 */
#ifndef PROTOFS_FS_CORE_REVOKED_H
#define PROTOFS_FS_CORE_REVOKED_H

#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"

struct revoked {
	uint64_t *ids; /* of each file that revoked_add() has given another one, without LIVES; in the order of their first ids */
	size_t count, capacity;
	uint64_t lives; /* that revoked_add_all() has added to all ids, as a multiple of NODE_LIFE_ONE */
};

/* The id that the file of the tree has now. ID is any that it has had. */
uint64_t revoked_present_id(const struct revoked *revoked, uint64_t id);

/* The file of ID gets a new id, unless ID is retired already. -ENOMEM. */
MUST_CHECK int revoked_add(struct revoked *revoked, uint64_t id);

/* Each file and directory of the tree gets a new id. The top directory is no NODE_TREE, and keeps its own. */
void revoked_add_all(struct revoked *revoked);

void revoked_done(struct revoked *revoked);

#endif
