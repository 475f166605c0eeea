/* The footprint of some files: the parts and blocks that reading them needs. */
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
MUST_CHECK int locate_extent(const struct tree_extent *extent, located_fn *fn, void *arg);

/* The intersection of a part and a block. */
struct cell {
	struct hash_link link;
	struct cell_key {
		uint64_t number, start; /* of the segment; in it */
	} key;
	struct engine_segment *segment;
	struct engine_range part;
	uint64_t position, size;     /* of the block; of the cell */
	struct segment_range needed; /* from the first needed page to the last */
	uint64_t file_bytes;         /* of the extents whose pages begin here */
	bool local;                  /* all needed pages are */
	bool moves; /* a survey wants it in the cache, so that its part can be evicted */
};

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
MUST_CHECK int footprint_add(void *arg, const struct located *located);
void footprint_sort(struct footprint *footprint);

/* The cells of one part, in a sorted footprint. */
struct part_cells {
	size_t first, end;
	const struct cell *head; /* the first of them */
	uint64_t size, file_bytes;
};

/* Advances PART, which starts zeroed. False at the end. */
bool footprint_next_part(const struct footprint *footprint, struct part_cells *part);

#endif
