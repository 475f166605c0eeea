/* What this folder needs of the block cache and the evictor. Thread-safe; ARG is fs_cloud.arg. */
#ifndef PROTOFS_FS_CACHE_BACKEND_H
#define PROTOFS_FS_CACHE_BACKEND_H

#include "base/segment_ranges.h"
#include "engine/engine.h"

/* Some chunks of the block at POSITION, a bit for each. */
struct block_chunks {
	struct uuid segment;
	uint64_t position;
	uint32_t chunks;
};

struct fs_cache_backend {
	/* The disk space for parts and cache together. 0: the cache ends with the mount. */
	uint64_t (*budget)(void *arg);
	/* How many cache files were found deleted or corrupt since the mount. */
	uint64_t (*losses)(void *arg);

	/* As the functions of cloud/read/block_cache_ranges.h. */
	uint64_t (*held)(void *arg, const struct segment_range *range);
	void (*verify)(void *arg, const struct segment_range *range);
	void (*touch)(void *arg, const struct segment_range *range);
	void (*trim)(void *arg, const struct block_chunks *kept);
	int (*set_pins)(void *arg, const struct block_chunks *blocks, size_t count);
	int (*flush_pins)(void *arg);

	/* Copies the chunks of RANGE, within one block, from the parts into the cache. A member downloads them. */
	int (*copy)(void *arg, struct engine_segment *segment, const struct segment_range *range,
		    struct reterr *err);
	/* Evicts PART if the bucket provably has it. Returns 0 also if it is not uploaded yet. */
	int (*evict)(void *arg, const struct engine_part *part, struct reterr *err);
};

#endif
