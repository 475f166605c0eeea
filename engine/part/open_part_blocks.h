/* Block and preallocation arithmetic, private to this folder. */
#ifndef PROTOFS_ENGINE_PART_OPEN_PART_BLOCKS_H
#define PROTOFS_ENGINE_PART_OPEN_PART_BLOCKS_H

#include "engine/part/open_part.h"

#include "base/compare.h"

static inline uint64_t open_part_block_floor(uint64_t offset)
{
	return offset - offset % DISK_BLOCK_SIZE;
}

static inline uint64_t open_part_block_ceil(uint64_t offset)
{
	return open_part_block_floor(offset + DISK_BLOCK_SIZE - 1);
}

static inline uint64_t open_part_between(uint64_t min, uint64_t value, uint64_t max)
{
	return min_u64(value < min ? min : value, max);
}

/* How much to preallocate past the accepted bytes. */
static inline uint64_t open_part_ahead(const struct open_part *open_part)
{
	return open_part_between(OPEN_PART_WINDOW_MIN, open_part_block_ceil(open_part->accepted),
				 open_part->window);
}

/* The same after the first TAKEN bytes of each copy of the table. */
static inline uint64_t open_part_table_ahead(uint64_t taken)
{
	return open_part_between(OPEN_PART_TABLE_WINDOW_MIN, taken, OPEN_PART_TABLE_WINDOW);
}

/* A commit in flight and the one after it each take a slot. */
static inline uint64_t open_part_table_needed(const struct open_part *open_part)
{
	return ((uint64_t)open_part->entries + 2) * PART_ENTRY_SIZE;
}

/*
 * Each request that fills new space changes metadata, and the commit beside it pays for that. So a
 * slice is one request if it lasts for many commits. Otherwise too many would meet that longer wait.
 */
static inline bool open_part_writes_whole(const struct open_part *open_part)
{
	constexpr int COMMITS_MIN = 160;

	return open_part->commit_size_mean <= OPEN_PART_ZERO_SLICE / COMMITS_MIN;
}

#endif
