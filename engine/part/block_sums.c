/* Checksums of 4 KiB blocks; block_sums.h has the format. */
#include "engine/part/block_sums.h"

#include <stdlib.h>

#include "engine/part/list.h"

constexpr int ENTRY_SIZE = 8;
constexpr int PART_SIZE_MIN = 1 << 20;
constexpr int AVAILABLE_MIN =
	256 << 20; /* a fuller disk needs its space for data and garbage collection */

void block_sums_write(struct disk *disk, const struct uuid *segment,
		      const struct part_checksums *sums)
{
	const size_t count = (size_t)(sums->length / PART_PAGE_SIZE) * PAGE_BLOCKS;
	struct disk_file *file = nullptr;
	struct disk_space space;

	if (!sums->blocks || sums->length < PART_SIZE_MIN || disk->ops->space(disk, &space) < 0 ||
	    space.available < AVAILABLE_MIN)
		return;
	uint8_t *entries = malloc(count * ENTRY_SIZE);
	if (!entries)
		return;
	for (size_t i = 0; i < count; i++)
		store_le64(entries + i * ENTRY_SIZE,
			   sums->blocks[i] ^ load_le64(sums->pages[i / PAGE_BLOCKS].bytes));
	if (part_file_open(disk, PART_BLOCK_SUMS, segment, sums->start,
			   DISK_WRITE | DISK_CREATE | DISK_REPLACE, &file) == 0)
		(void)disk_write(file, entries, count * ENTRY_SIZE, 0);
	disk_close(file);
	free(entries);
}

static bool blocks_match(const uint64_t *wanted, size_t count, const uint8_t *data)
{
	for (size_t i = 0; i < count; i++) {
		const struct hash got = hash_of(data + i * DISK_BLOCK_SIZE, DISK_BLOCK_SIZE);
		if (load_le64(got.bytes) != wanted[i])
			return false;
	}
	return true;
}

bool block_sums_match_sealed(const struct sealed *sealed, uint64_t first, size_t count,
			     const uint8_t *data)
{
	uint8_t entries[PAGE_BLOCKS * ENTRY_SIZE];
	uint64_t wanted[PAGE_BLOCKS] = {};
	struct hash page;

	if (disk_read_full(sealed->blocks, entries, count * ENTRY_SIZE, first * ENTRY_SIZE) < 0 ||
	    sealed_page_checksum(sealed, first / PAGE_BLOCKS, &page) < 0)
		return false;
	for (size_t i = 0; i < count; i++)
		wanted[i] = load_le64(entries + i * ENTRY_SIZE) ^ load_le64(page.bytes);
	return blocks_match(wanted, count, data);
}

bool block_sums_match(const struct part_checksums *sums, uint64_t first, size_t count,
		      const uint8_t *data)
{
	return blocks_match(sums->blocks + first, count, data);
}

bool block_votes_load(struct disk_file *file, uint64_t page, const uint8_t *data,
		      struct block_votes *ret)
{
	uint8_t entries[PAGE_BLOCKS * ENTRY_SIZE];

	if (!file || disk_read_full(file, entries, sizeof(entries), page * sizeof(entries)) < 0)
		return false;
	for (size_t i = 0; i < PAGE_BLOCKS; i++) {
		const struct hash got = hash_of(data + i * DISK_BLOCK_SIZE, DISK_BLOCK_SIZE);
		ret->entries[i] = load_le64(entries + i * ENTRY_SIZE);
		ret->votes[i] = ret->entries[i] ^ load_le64(got.bytes);
	}
	return true;
}

static unsigned voters(const struct block_votes *votes, uint64_t vote)
{
	unsigned mask = 0;

	for (unsigned i = 0; i < PAGE_BLOCKS; i++)
		mask |= (unsigned)(votes->votes[i] == vote) << i;
	return mask;
}

unsigned block_votes_for(const struct block_votes *votes, const struct hash *checksum)
{
	return voters(votes, load_le64(checksum->bytes));
}

/* Equal blocks with equal entries agree even if both are wrong, as zeroed ones do. */
unsigned block_votes_agreed(const struct block_votes *votes)
{
	for (size_t i = 0; i < PAGE_BLOCKS; i++)
		for (size_t j = 0; j < i; j++)
			if (votes->votes[i] == votes->votes[j] &&
			    votes->entries[i] != votes->entries[j])
				return voters(votes, votes->votes[i]);
	return 0;
}
