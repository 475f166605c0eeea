/*
 * Items in memory, sorted, each with the number of the change that made it: a B+tree that only grows.
 *
 * An item may stand in it in several versions. They follow each other, the newest first. A new version takes the
 * place of the one before unless a snapshot sees that one.
 *
 * Not locked: whoever reads keeps others from writing meanwhile. What a function returns points into the table and
 * stays valid until the next memtable_put().
 */
#ifndef PROTOFS_TREE_LSM_MEMTABLE_H
#define PROTOFS_TREE_LSM_MEMTABLE_H

#include "tree/lsm/item.h"

struct memtable;

MUST_CHECK int memtable_new(struct memtable **ret);
void memtable_free(struct memtable *table); /* accepts NULL */

/*
 * Makes room for COUNT items whose values have SIZE bytes together, so that putting them cannot fail. A change is
 * logged before it is put here, and must not be left half way. -ENOMEM.
 */
MUST_CHECK int memtable_reserve(struct memtable *table, size_t count, size_t size);
/* FLOOR: the newest snapshot's number, or 0. SEQ is not below that of any version. After memtable_reserve(). */
void memtable_put(struct memtable *table, const struct item *item, uint64_t seq, uint64_t floor);

/* The newest version of KEY up to the change AT. False: there is none. It may say that the item is gone. */
bool memtable_get(const struct memtable *table, struct key key, uint64_t at, struct version *ret);

struct memtable_cursor {
	const struct memtable_leaf *leaf;
	unsigned at;
};

/* Before the newest version of KEY, or of the first key behind it. */
void memtable_seek(const struct memtable *table, struct key key, struct memtable_cursor *ret);
/* The version at CURSOR, which then stands behind it. False: that was the last one. */
bool memtable_next(struct memtable_cursor *cursor, struct version *ret);

/* Bytes that it takes. */
size_t memtable_size(const struct memtable *table);

#endif
