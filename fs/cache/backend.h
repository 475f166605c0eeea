/* What this folder needs of the block cache and the evictor. Thread-safe; ARG is fs_cloud.arg. */
#ifndef PROTOFS_FS_CACHE_BACKEND_H
#define PROTOFS_FS_CACHE_BACKEND_H

#include "base/segment_ranges.h"
#include "engine/engine.h"

struct fs_cache_backend {
	/* The disk space for parts and cache together. 0: the cache ends with the mount. */
	uint64_t (*budget)(void *arg);

	/* As the functions of cloud/read/block_cache_ranges.h. Each of BLOCKS lies within one block. */
	uint64_t (*held)(void *arg, const struct segment_range *range);
	void (*verify)(void *arg, const struct segment_range *range);
	void (*touch)(void *arg, const struct segment_range *range);
	void (*drop)(void *arg, const struct segment_range *range);
	int (*set_pins)(void *arg, const struct segment_range *blocks, size_t count);
	int (*flush_pins)(void *arg);

	/* Copies the block at POSITION from the parts into the cache. A member downloads it. */
	int (*copy)(void *arg, struct engine_segment *segment, uint64_t position,
		    struct reterr *err);
	/* Evicts PART if the bucket provably has it. Returns 0 also if it is not uploaded yet. */
	int (*evict)(void *arg, const struct engine_part *part, struct reterr *err);
};

#endif
