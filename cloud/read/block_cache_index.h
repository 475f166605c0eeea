/*
 * The saved index, .entries: a copy of the cache's table, which spares a mount from opening every file
 * and preserves recency and pins. It is only a hint: every read checks the file's own header.
 *
 *    0  8    "protoix1"
 *    8  u64  1 if it is final: the cache is closed, and its pinned files were verified and flushed
 *   16  16   XXH3-128 of the records
 *   32       records of 72 bytes, sorted by their first 16:
 *
 *       0  16   the file's name       48  u32  size of the object
 *      16  16   segment               52  u32  chunks present; 2^32-1 the whole object
 *      32  u64  position              56  u64  last use, in nanoseconds since 1970
 *      40  u32  a delta's start       64  u64  0 read once; 1 read again; 2 pinned
 *      44  u32  its end; 0 a block
 */
#ifndef PROTOFS_CLOUD_READ_BLOCK_CACHE_INDEX_H
#define PROTOFS_CLOUD_READ_BLOCK_CACHE_INDEX_H

#include "cloud/read/block_cache_table.h"

constexpr char CACHE_INDEX[] = ".entries";
constexpr char CACHE_MAPPINGS[] = "cache_mappings.json";

struct cache_record {
	struct hash id;
	struct block_key key;
	uint32_t size, chunks;
	uint64_t used_ns;
	enum cache_list_id list;
};

/* A zeroed index is empty. */
struct cache_index {
	uint8_t *records;
	size_t count;
	bool final;
};

void cache_index_done(struct cache_index *index);
/* Copies the blocks and deltas of TABLE. -ENOMEM. */
[[nodiscard]] int cache_index_of(const struct cache_table *table, struct cache_index *ret);
/* Sorts INDEX, and replaces the file; with FLUSH, durably. */
[[nodiscard]] int cache_index_save(int dir_fd, struct cache_index *index, bool flush);
/*
 * Replaces cache_mappings.json, which is for people and for clients that know ProtoBase's. Nothing
 * reads it back.
 */
[[nodiscard]] int cache_index_export(int dir_fd, const struct cache_index *index,
				     uint32_t chunk_size);

/* A missing or invalid file gives an empty index. The cache's OWNER marks the file as not final. */
void cache_index_load(int dir_fd, bool owner, struct cache_index *ret);
/* False at the end, or for an invalid record. */
bool cache_index_get(const struct cache_index *index, size_t i, struct cache_record *ret);
/* Completes RECORD, whose id is set. False if the index has no valid record of it. */
bool cache_index_find(const struct cache_index *index, struct cache_record *record);

#endif
