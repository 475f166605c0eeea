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
 * A file handle contains the node id, and must work on every member. So ids follow these rules:
 *
 * 1. An id is revoked only until its last open file is closed. A regular file answers to all its
 *    other ids, because another member may have issued them.
 * 2. A file is open under at most one valid id. Otherwise its locks would not exclude each other.
 * 3. A lookup returns that id, or else the lowest one that is not revoked.
 *
 * With fence_programs, all files and directories change their ids together instead. That lasts
 * until the unmount, because the kernel does not report when a process leaves a directory.
 *
 * Thread-safe. The mutex is a leaf.
 */
#ifndef PROTOFS_FS_CORE_NODE_REVOKED_H
#define PROTOFS_FS_CORE_NODE_REVOKED_H

#include <stdatomic.h>
#include <stdint.h>

#include "base/hash_table.h"
#include "base/lock.h"

struct open_id;

struct revoked {
	bool per_file;           /* the numbered rules apply */
	uint64_t incarnation;    /* of all valid ids, unless PER_FILE */
	atomic_bool has_aliases; /* the kernel may have cached a file under two ids */
	struct mutex lock;       /* protects IDS */
	struct hash_table ids;   /* of struct open_id */
};

void revoked_init(struct revoked *revoked, bool per_file);
void revoked_done(struct revoked *revoked);

/* The id that a lookup returns for a file of the tree, given any ID of that file. */
uint64_t revoked_current_id(struct revoked *revoked, uint64_t id);
bool revoked_has(struct revoked *revoked, uint64_t id);

/*
 * Counts an open of a regular file. RET is nullptr if ID needs no tracking; the next two functions
 * accept that. -ESTALE: the file is open under another id. -ENOMEM.
 */
[[nodiscard]] int revoked_open(struct revoked *revoked, uint64_t id, struct open_id **ret);
void revoked_close(struct revoked *revoked, struct open_id *open);

/* Revokes the id of an open file. Call between roles. */
void revoked_add(struct open_id *open);
/* Revokes all ids of the tree, except the top directory. Call between roles, and not if PER_FILE. */
void revoked_add_all(struct revoked *revoked);

#endif
