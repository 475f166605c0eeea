/*
 * Extent maps. A file consists of chunks of 64 pages of 4 KiB. The map of a chunk is a sorted list
 * of disjoint extents, each encoded as {u8 first page, u8 pages - 1, u16 bytes missing in the last
 * page, u64 pointer}. Unmapped pages and missing bytes read as zeros.
 *
 * A pointer is segment number << 36 | offset. Segment 0 occurs only in the log: the data is
 * embedded in the same transaction, and the offset counts from its frame header.
 */
#ifndef PROTOFS_TREE_LSM_EXTENT_MAP_H
#define PROTOFS_TREE_LSM_EXTENT_MAP_H

#include <stdint.h>

#include "base/slice.h"

constexpr int PAGE_SHIFT = 12;
constexpr int PAGE_SIZE_ = 1 << PAGE_SHIFT;
constexpr int CHUNK_PAGES = 64;
constexpr int CHUNK_SIZE = CHUNK_PAGES * PAGE_SIZE_;
constexpr int EXTENT_SIZE = 12;
constexpr int MAP_SIZE_MAX = CHUNK_PAGES * EXTENT_SIZE;
constexpr int POINTER_OFFSET_BITS = 36;

/* Chunk numbers from here on hold the values of long extended attributes, not file contents. */
constexpr uint64_t CHUNKS_OF_XATTRS = (uint64_t)1 << 55;

constexpr uint64_t POINTER_OFFSET_MAX = ((uint64_t)1 << POINTER_OFFSET_BITS) - 1;

static inline uint64_t pointer_make(uint32_t segment, uint64_t offset)
{
	return (uint64_t)segment << POINTER_OFFSET_BITS | offset;
}

static inline uint32_t pointer_segment(uint64_t pointer)
{
	return (uint32_t)(pointer >> POINTER_OFFSET_BITS);
}

static inline uint64_t pointer_offset(uint64_t pointer)
{
	return pointer & POINTER_OFFSET_MAX;
}

/* Whether POINTER lies at most GAP bytes after END, in the same segment. */
static inline bool pointer_follows(uint64_t pointer, uint64_t end, uint64_t gap)
{
	return pointer_segment(pointer) == pointer_segment(end) && pointer >= end &&
	       pointer - end <= gap;
}

struct extent {
	uint64_t pointer;
	uint16_t missing;
	uint8_t first;
	uint8_t pages; /* 1 to CHUNK_PAGES */
};

struct extent_map {
	unsigned count;
	struct extent extents[CHUNK_PAGES];
};

/* Bytes of EXTENT that are stored. */
static inline uint64_t extent_stored(const struct extent *extent)
{
	return (uint64_t)extent->pages * PAGE_SIZE_ - extent->missing;
}

/* The pages SKIP to SKIP + COUNT - 1 of EXTENT. */
struct extent extent_part(const struct extent *extent, unsigned skip, unsigned count);

/* -EBADMSG: IN is malformed. */
[[nodiscard]] int map_parse(struct slice in, struct extent_map *ret);
/* Encodes MAP, and returns the size: at most MAP_SIZE_MAX. */
size_t map_store(const struct extent_map *map, uint8_t *out);

/* Inserts EXTENT, replacing whatever it overlaps. */
void map_set(struct extent_map *map, const struct extent *extent);
/* Pages FIRST to FIRST + PAGES - 1 become a hole. */
void map_clear(struct extent_map *map, unsigned first, unsigned pages);
/* Truncates the chunk to SIZE bytes. */
void map_cut(struct extent_map *map, uint64_t size);
/* Returns the stored bytes of all extents. */
uint64_t map_stored(const struct extent_map *map);
/*
 * A chunk is scattered if it is stored in SCATTERED_FRAGMENTS or more separate places. Two are common
 * in a file that was written in order. A gap of up to FRAGMENT_GAP, such as a frame header, separates nothing.
 */
constexpr int SCATTERED_FRAGMENTS = 3;
constexpr int FRAGMENT_GAP = 64;
bool map_is_scattered(const struct extent_map *map);
/* Returns the extent that covers PAGE, or nullptr. */
const struct extent *map_find(const struct extent_map *map, unsigned page);

#endif
