/*
 * Revoked node ids. The file gets a new id, so the kernel treats it as another file, with its own
 * pages, locks and inode number. A process that has the old id open, or as its working directory,
 * gets ESTALE.
 *
 * Databases need this after a failover. SQLite and LMDB take a lock on their shared memory as proof
 * that it is valid, and SQLite takes an unchanged inode number as proof of an unchanged database.
 * Neither holds once another member has led. An old process could then mislead new ones, or undo
 * that member's commits.
 *
 * The table changes only between roles, so it has no lock. It keeps 8 bytes per file until the
 * unmount.
 */
#ifndef PROTOFS_FS_CORE_NODE_REVOKED_H
#define PROTOFS_FS_CORE_NODE_REVOKED_H

#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"

struct revoked {
	uint64_t *ids; /* ids from revoked_add(), before the offset below; sorted by first id */
	size_t count, capacity;
	uint64_t incarnations; /* added to all ids by revoked_add_all(); a multiple of NODE_INCARNATION_ONE */
};

/* The current id of a file of the tree, given any ID that it has had. */
uint64_t revoked_current_id(const struct revoked *revoked, uint64_t id);

/* Gives the file a new id, unless ID is already revoked. -ENOMEM. */
MUST_CHECK int revoked_add(struct revoked *revoked, uint64_t id);

/* Gives all files and directories of the tree new ids, except the top directory. */
void revoked_add_all(struct revoked *revoked);

void revoked_done(struct revoked *revoked);

#endif
