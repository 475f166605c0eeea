/*
 * The block cache's index, with the scan-resistant 2Q replacement policy.
 *
 * A new object enters a FIFO probation queue. It is promoted to the main LRU list if it is read
 * again some seconds later, if 1.5 times its size is read, or if it is fetched again while its id
 * is in the ghost list. Probation is evicted first while it holds a quarter of the space or more.
 *
 * The table does no I/O, and relies on the cache's lock.
 */
#ifndef PROTOFS_CLOUD_READ_BLOCK_CACHE_TABLE_H
#define PROTOFS_CLOUD_READ_BLOCK_CACHE_TABLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/hash.h"
#include "base/hash_table.h"
#include "cloud/read/block_cache_file.h"

struct cache_entry {
	struct hash id; /* of its key: the name of its file */
	struct cache_file file;
	uint64_t disk; /* bytes charged to this cache */
	bool lent;     /* the file is another cache's: it is only read */
	bool unnamed;  /* the file exists only as FD */
	int fd;
	bool verified;  /* its checksum was checked by this process */
	uint64_t *sums; /* of its pages, if it is verified; NULL: there was no memory */
	bool busy;      /* being verified or removed */
	unsigned pins;  /* active readers, which prevent eviction */
	/* Private to the table. */
	bool main;
	uint64_t admitted_ms;
	uint64_t served; /* bytes read of it while on probation */
	struct cache_entry *older, *newer;
	struct hash_link link;
};

struct cache_list {
	struct cache_entry *oldest, *newest;
	uint64_t bytes;
};

struct cache_table {
	uint64_t size_max;
	struct hash_table by_id;
	struct cache_list probation, main;
	struct hash *gone; /* the ghost list, a ring */
	size_t gone_max, gone_count, gone_next;
};

/* BLOCK_SIZE determines the length of the ghost list. -ENOMEM. */
MUST_CHECK int cache_table_init(struct cache_table *table, uint64_t size_max, uint64_t block_size);
void cache_entry_free(struct cache_entry *entry); /* accepts NULL */
/* Frees the entries, too. */
void cache_table_done(struct cache_table *table);

struct cache_entry *cache_table_find(const struct cache_table *table, const struct hash *id);
/* Takes ownership of ENTRY, whose id, file and disk are set. The id must be new. */
void cache_table_insert(struct cache_table *table, struct cache_entry *entry, uint64_t now_ms);
/* Records a read of SIZE bytes. */
void cache_table_touch(struct cache_table *table, struct cache_entry *entry, uint64_t size,
		       uint64_t now_ms);
/* Makes ENTRY the newest of the main list. */
void cache_table_promote(struct cache_table *table, struct cache_entry *entry);
/* Like cache_table_victim, but leaves probation no share, so that warmed blocks can fill the cache. */
struct cache_entry *cache_table_coldest(const struct cache_table *table);
/* Returns the next entry to evict that is neither pinned nor busy, or NULL. */
struct cache_entry *cache_table_victim(const struct cache_table *table);
/*
 * Admission policy for a full cache. Returns false if the victim is as recent and no more used than
 * the new block, as during a large scan, which spares the disk useless writes.
 */
bool cache_table_is_worth(const struct cache_table *table, const struct hash *id, uint64_t now_ms);
/* Adds a block that was not admitted to the ghost list. */
void cache_table_pass(struct cache_table *table, const struct hash *id);
/* Passes ownership of ENTRY to the caller. REMEMBER adds it to the ghost list. */
void cache_table_remove(struct cache_table *table, struct cache_entry *entry, bool remember);
/* Iterates in eviction order. Start with NULL; NULL is returned at the end. */
struct cache_entry *cache_table_next(const struct cache_table *table,
				     const struct cache_entry *entry);

#endif
