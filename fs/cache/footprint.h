/* The footprint of some files: the parts and chunks that reading them needs. */
#ifndef PROTOFS_FS_CACHE_FOOTPRINT_H
#define PROTOFS_FS_CACHE_FOOTPRINT_H

#include "base/hash_table.h"
#include "base/segment_ranges.h"
#include "engine/locate.h"
#include "tree/tree.h"

/* The bytes of an extent that lie in one part. */
struct located {
	struct engine_segment *segment;
	struct engine_range part;
	struct segment_range bytes;
	struct segment_range pages; /* what the engine reads to verify them */
	bool local;
};

/* Calls FN for each part of EXTENT, until it returns other than 0. Skips a removed segment. -EBADMSG. */
typedef int located_fn(void *arg, const struct located *located);
[[nodiscard]] int locate_extent(const struct tree_extent *extent, located_fn *fn, void *arg);

/* The cache holds a block in chunks. A set of them is a mask. */
constexpr int FOOTPRINT_CHUNKS_MAX = 23;
uint64_t footprint_chunk_size(uint64_t block_size);
/* The chunks of the block at POSITION that overlap RANGE, which overlaps that block. */
uint32_t footprint_chunks_of(uint64_t block_size, uint64_t position,
			     const struct segment_range *range);

/* The intersection of a part and a block. */
struct cell {
	struct hash_link link;
	struct cell_key {
		uint64_t number, start; /* of the segment; in it */
	} key;
	struct engine_segment *segment;
	struct engine_range part;
	uint64_t position, size;     /* of the block; of the needed chunks */
	struct segment_range needed; /* from the first needed page to the last */
	uint32_t chunks;             /* that have needed pages */
	bool local;                  /* all needed pages are */
	bool moves; /* a survey wants it in the cache, so that its part can be evicted */
};

/* Advances RUN, which starts zeroed, to the next adjacent chunks of CELL, within NEEDED. False at the end. */
bool cell_next_run(const struct cell *cell, uint64_t block_size, struct segment_range *run);

/* Set the first two fields, and zero the rest. */
struct footprint {
	uint64_t block_size, size_max;
	uint64_t size; /* of all cells */
	struct cell **cells;
	size_t count, capacity;
	struct hash_table by_key;
};

void footprint_done(struct footprint *footprint);
/* A located_fn for a footprint. -EFBIG: it would exceed its SIZE_MAX. */
[[nodiscard]] int footprint_add(void *arg, const struct located *located);
void footprint_sort(struct footprint *footprint);
/* In a sorted footprint: the index of the first cell at or after OFFSET of segment NUMBER. */
size_t footprint_seek(const struct footprint *footprint, uint64_t number, uint64_t offset);

/* The cells of one part, in a sorted footprint. */
struct part_cells {
	size_t first, end;
	const struct cell *head; /* the first of them */
	uint64_t size;
};

/* Advances PART, which starts zeroed. False at the end. */
bool footprint_next_part(const struct footprint *footprint, struct part_cells *part);

#endif
