/* Block and preallocation arithmetic, private to this folder. */
#ifndef PROTOFS_ENGINE_PART_WAL_BLOCKS_H
#define PROTOFS_ENGINE_PART_WAL_BLOCKS_H

#include "engine/part/wal.h"

#include "base/compare.h"

static inline uint64_t wal_block_floor(uint64_t offset)
{
	return offset - offset % DISK_BLOCK_SIZE;
}

static inline uint64_t wal_block_ceil(uint64_t offset)
{
	return wal_block_floor(offset + DISK_BLOCK_SIZE - 1);
}

static inline uint64_t wal_between(uint64_t min, uint64_t value, uint64_t max)
{
	return min_u64(value < min ? min : value, max);
}

/* How much to preallocate past the accepted bytes. */
static inline uint64_t wal_ahead(const struct wal *wal)
{
	return wal_between(WAL_WINDOW_MIN, wal_block_ceil(wal->accepted), wal->window);
}

/* The same after the first TAKEN bytes of each copy of the table. */
static inline uint64_t wal_table_ahead(uint64_t taken)
{
	return wal_between(WAL_TABLE_WINDOW_MIN, taken, WAL_TABLE_WINDOW);
}

/* A commit in flight and the one after it each take a slot. */
static inline uint64_t wal_table_needed(const struct wal *wal)
{
	return ((uint64_t)wal->entries + 2) * PART_ENTRY_SIZE;
}

/*
 * Each request that fills new space changes metadata, and the commit beside it pays for that. So a
 * slice is one request if it lasts for many commits. Otherwise too many would meet that longer wait.
 */
static inline bool wal_writes_whole(const struct wal *wal)
{
	enum { COMMITS_MIN = 160 };

	return wal->commit_size_mean <= WAL_ZERO_SLICE / COMMITS_MIN;
}

#endif
