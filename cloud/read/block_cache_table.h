/*
 * The block cache's table of files, with a scan-resistant replacement policy after 2Q.
 *
 *   list       holds                          is evicted
 *   PROBATION  objects that were read once    first, down to cache_table_probation_max(); FIFO
 *   MAIN       objects that were read again   next; LRU
 *   PINNED     objects with pinned chunks     never, but their other chunks are: the surplus
 *   LENT       files of another cache         never
 *
 * An object counts as read again only if the same bytes were, so a scan promotes nothing in whatever
 * order it reads. Ghosts remember the reads of objects that have no file. So the blocks of a fast scan
 * can bypass the disk, and enter MAIN if they are read again.
 *
 * The table does no I/O, and relies on the cache's lock.
 */
#ifndef PROTOFS_CLOUD_READ_BLOCK_CACHE_TABLE_H
#define PROTOFS_CLOUD_READ_BLOCK_CACHE_TABLE_H

#include <stddef.h>
#include <stdint.h>

#include "base/hash.h"
#include "base/hash_table.h"
#include "cloud/backend/block_key.h"
#include "cloud/read/block_cache_ranges.h"

enum cache_list_id { CACHE_PROBATION, CACHE_MAIN, CACHE_PINNED, CACHE_LENT, CACHE_LISTS };

/* How an object was read. */
struct cache_use {
	uint64_t seen;   /* a bit for each 64th of the object */
	uint64_t served; /* bytes */
};

struct cache_entry {
	struct hash id; /* of its key: the name of its file */
	/* Its key; see cache_entry_key(). */
	struct cache_block block;
	uint32_t from, to;
	enum block_key_kind kind;

	uint32_t size;   /* of the object */
	uint32_t chunks; /* that the file holds, or CACHE_WHOLE */
	int fd;          /* of a file without a name, or -1 */
	unsigned readers;
	bool busy;  /* being extended, replaced or removed; it has no new readers */
	bool solid; /* no holes can be punched into its file */
	bool flushed;
	bool verified; /* all its pages were, so no crash has torn it */
	uint64_t *sums; /* of a verified file whose header has none: their size, then one for each page */

	/* For the replacement policy. LIST, DISK and SURPLUS change only through the table. */
	enum cache_list_id list;
	uint32_t disk;    /* bytes charged to this cache */
	uint32_t surplus; /* those of a PINNED entry that no pin needs */
	uint64_t used_ns;
	struct cache_use use;
	struct cache_entry *older, *newer;
	struct hash_link by_id, by_block;
};

struct cache_list {
	struct cache_entry *oldest, *newest;
	uint64_t bytes, count;
};

struct cache_ghost;

struct cache_table {
	uint64_t size_max; /* of PROBATION, MAIN and SURPLUS */
	uint64_t surplus;
	uint64_t size_first;      /* SIZE_MAX at the start */
	uint64_t reach;           /* a ghost expires after this much TRAFFIC */
	uint64_t traffic;         /* bytes that were read for the first time, or evicted unread */
	uint64_t burst, burst_ns; /* a leaky bucket of first reads, and when it was last filled */
	struct hash_table by_id, by_block;
	struct cache_list lists[CACHE_LISTS];
	struct cache_ghost *ghosts;
};

/* nullptr: out of memory. */
struct cache_entry *cache_entry_new(const struct hash *id, const struct block_key *key);
void cache_entry_free(struct cache_entry *entry); /* accepts nullptr */
/* Returns TEXT. */
char *cache_entry_key(const struct cache_entry *entry, char text[static BLOCK_KEY_MAX + 1]);

/* -ENOMEM. */
[[nodiscard]] int cache_table_init(struct cache_table *table, uint64_t size_max);
/* Frees the entries, too. */
void cache_table_done(struct cache_table *table);

/* The bytes that count against SIZE_MAX. */
uint64_t cache_table_size(const struct cache_table *table);
/* The space for read-ahead. Only this much may be taken from MAIN. */
uint64_t cache_table_probation_max(const struct cache_table *table);

/* An object may have both a lent file and an own one. This finds the own one then. */
struct cache_entry *cache_table_find(const struct cache_table *table, const struct hash *id);
/* Iterates list by list, oldest first. Start with nullptr; nullptr is returned at the end. */
struct cache_entry *cache_table_next(const struct cache_table *table,
				     const struct cache_entry *entry);
/* The same for BLOCK and its deltas, in no order. */
struct cache_entry *cache_table_next_of(const struct cache_table *table,
					const struct cache_block *block,
					const struct cache_entry *entry);

/* Takes ownership of ENTRY, whose id only a lent entry may share. Its ghost may promote it. */
void cache_table_insert(struct cache_table *table, struct cache_entry *entry);
/* Passes ownership of ENTRY to the caller. REMEMBER leaves a ghost. */
void cache_table_remove(struct cache_table *table, struct cache_entry *entry, bool remember);
void cache_table_charge(struct cache_table *table, struct cache_entry *entry, uint64_t disk,
			uint64_t surplus);
/* Makes ENTRY the newest of LIST. */
void cache_table_move(struct cache_table *table, struct cache_entry *entry,
		      enum cache_list_id list);
/* Makes ENTRY the newest of MAIN, if it is evictable. */
void cache_table_promote(struct cache_table *table, struct cache_entry *entry);

/* Records a read of SIZE bytes at OFFSET of an object, which need not have an entry. */
void cache_table_read(struct cache_table *table, const struct hash *id, uint64_t object_size,
		      uint64_t offset, uint64_t size, uint64_t now_ns);
/* Whether the object is in MAIN, or would enter it. */
bool cache_table_is_reread(const struct cache_table *table, const struct hash *id,
			   uint64_t object_size);

/* Returns the next entry to evict that is neither being read nor busy, or nullptr. */
struct cache_entry *cache_table_victim(const struct cache_table *table);
/* The same, but leaves probation no share. */
struct cache_entry *cache_table_coldest(const struct cache_table *table);
/* Whether to write a block at its first read. Unless it FITS, it would replace the victim. */
bool cache_table_admits(const struct cache_table *table, bool fits, uint64_t now_ns);

#endif
