/*
 * The memtable: recent items in key order, each with its sequence number. A new version overwrites
 * the previous one unless a snapshot or a capture sees that one; then both are kept, newest first.
 *
 * The caller provides locking. Results point into the table until the next memtable_put().
 */
#ifndef PROTOFS_TREE_LSM_MEMTABLE_H
#define PROTOFS_TREE_LSM_MEMTABLE_H

#include "tree/lsm/item.h"

struct memtable;

[[nodiscard]] int memtable_new(struct memtable **ret);
/* Adds a user, for whom the present versions are kept. A shared lock suffices. Returns TABLE. */
struct memtable *memtable_share(struct memtable *table);
void memtable_free(struct memtable *table); /* takes effect with the last user; accepts nullptr */
unsigned memtable_users(const struct memtable *table);
uint64_t memtable_last_seq(const struct memtable *table); /* 0 if it is empty */

/* Preallocates for COUNT items with SIZE bytes of values, so that memtable_put() cannot fail. */
[[nodiscard]] int memtable_reserve(struct memtable *table, size_t count, size_t size);
/* FLOOR is the sequence number of the newest snapshot, or 0. SEQ must never decrease. */
void memtable_put(struct memtable *table, const struct item *item, uint64_t seq, uint64_t floor);

/* Finds the newest version of KEY as of AT, which may be a tombstone. */
bool memtable_get(const struct memtable *table, struct key key, uint64_t at, struct version *ret);

struct memtable_cursor {
	const struct memtable_leaf *leaf;
	unsigned at;
};

/* Positions the cursor at the newest version of the first key that is not below KEY. */
void memtable_seek(const struct memtable *table, struct key key, struct memtable_cursor *ret);
/* Returns the version at CURSOR and advances. False at the end. */
bool memtable_next(struct memtable_cursor *cursor, struct version *ret);
/* Advances CURSOR past the leaves that have no version of SELECTION, but not past its range. */
struct selection;
void memtable_skip(struct memtable_cursor *cursor, const struct selection *selection);

/* Returns the memory in use, in bytes. */
size_t memtable_size(const struct memtable *table);

#endif
