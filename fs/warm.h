/*
 * The ioctl behind `protofs warm`, on an open regular file. The command lists the blocks of all
 * files first, so that it knows their size and fetches each one once. A caller can fetch only the
 * blocks of a file that it has opened.
 */
#ifndef PROTOFS_FS_WARM_H
#define PROTOFS_FS_WARM_H

#include <stdint.h>
#include <sys/ioctl.h>

#include "base/reterr.h"
#include "base/uuid.h"

constexpr int WARM_BLOCKS_MAX = 192;

/* A block of the remote that holds data which is not on the store's disk, other than in its cache. */
struct warm_block {
	struct uuid segment;
	uint64_t position, size;
	uint64_t offset; /* in the file, at most 256 KiB before that data */
};

struct warm_list {
	uint64_t offset, end; /* the range of the file. The reply advances OFFSET */
	uint64_t cache_size;  /* 0: the store has no cloud */
	uint64_t count;
	struct warm_block blocks[WARM_BLOCKS_MAX]; /* may repeat */
	uint64_t slice_size;
	uint64_t slices[WARM_BLOCKS_MAX]; /* a bit for each slice of the block that has the data */
};

struct warm_fetch {
	struct warm_block block;
	uint64_t slices;
	int64_t result; /* 0 or -errno: a failed ioctl could not return CAUSE */
	char cause[RETERR_TEXT_SIZE];
};

#define WARM_LIST _IOWR(0xb7, 0x70, struct warm_list)
/* Returns when the slices are on the cache's disk, or the file no longer uses the block. */
#define WARM_FETCH _IOWR(0xb7, 0x71, struct warm_fetch)

#endif
