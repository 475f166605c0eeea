/*
 * An intrusive hash table with chaining, keyed by byte strings. The caller owns the entries and does the locking.
 *
 * Unlike uthash's, its insertion cannot fail, so it is safe past the point of no return of an operation: if the bucket
 * array cannot grow, the chains get longer. Keys are hashed with a random per-process seed, because clients choose some.
 */
#ifndef PROTOFS_BASE_HASH_TABLE_H
#define PROTOFS_BASE_HASH_TABLE_H

#include <stddef.h>
#include <stdint.h>

/* Embedded in each entry. Neither the link nor the key may move or change while the entry is in a table. */
struct hash_link {
	struct hash_link *next;
	const void *key;
	uint32_t key_size, hash;
};

/* A zeroed table is empty. A table may be moved by assignment. */
struct hash_table {
	struct hash_link **buckets; /* MASK + 1 of them; nullptr while SINGLE is the only chain */
	struct hash_link *single;
	size_t mask, count;
};

/* The TYPE whose MEMBER is LINK, or nullptr if LINK is nullptr. */
#define HASH_ENTRY(link, type, member) ((type *)hash_link_entry(link, offsetof(type, member)))
static inline void *hash_link_entry(struct hash_link *link, size_t offset)
{
	return link ? (char *)link - offset : nullptr;
}

/* Empties the table and frees its buckets, without touching the entries. */
void hash_table_done(struct hash_table *table);
/* The same, and frees each entry, whose link lies at OFFSET. */
void hash_table_free_all(struct hash_table *table, size_t offset);
/* Keys need not be unique. */
void hash_table_insert(struct hash_table *table, struct hash_link *link, const void *key,
		       size_t size);
void hash_table_remove(struct hash_table *table, struct hash_link *link);
/* An entry with KEY, or nullptr. hash_table_find_next() returns the others with that key, in no particular order. */
struct hash_link *hash_table_find(const struct hash_table *table, const void *key, size_t size);
struct hash_link *hash_table_find_next(const struct hash_link *link);
/* Iterates, starting and ending with nullptr. LINK may be removed or freed once its successor has been fetched. */
struct hash_link *hash_table_next(const struct hash_table *table, const struct hash_link *link);

#endif
