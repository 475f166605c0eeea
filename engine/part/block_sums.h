/*
 * sealed/<uuid>/<start>.blocks lets a short read verify 4 KiB blocks instead of a whole page. For
 * each block of each whole page it has 8 bytes: the start of the block's XXH3-128, XORed with the
 * start of the page's checksum in the table.
 *
 * An entry thus matches only the page that it was computed from. The file needs no header, flush
 * or repair: if it is missing, stale or corrupt, the reader verifies the whole page.
 */
#ifndef PROTOFS_ENGINE_PART_BLOCK_SUMS_H
#define PROTOFS_ENGINE_PART_BLOCK_SUMS_H

#include "engine/part/sealed.h"

constexpr int PAGE_BLOCKS = PART_PAGE_SIZE / DISK_BLOCK_SIZE;

/* Writes the file, best effort, if SUMS has block checksums. Not for a small part or a full disk. */
void block_sums_write(struct disk *disk, const struct uuid *segment,
		      const struct part_checksums *sums);
/* Whether DATA are COUNT intact blocks from FIRST on, all in one whole page. */
bool block_sums_match_sealed(const struct sealed *sealed, uint64_t first, size_t count,
			     const uint8_t *data);
/* The same for a part that is not sealed. */
bool block_sums_match(const struct part_checksums *sums, uint64_t first, size_t count,
		      const uint8_t *data);

/* What the blocks of a page say of its checksum. The vote of an intact block is that checksum's start. */
struct block_votes {
	uint64_t entries[PAGE_BLOCKS], votes[PAGE_BLOCKS];
};

/* DATA is the whole page PAGE. False if FILE is nullptr, or lacks that page. */
bool block_votes_load(struct disk_file *file, uint64_t page, const uint8_t *data,
		      struct block_votes *ret);
/* The blocks that vote for CHECKSUM, a bit each. */
unsigned block_votes_for(const struct block_votes *votes, const struct hash *checksum);
/* The same for the checksum on which two blocks with different contents agree; 0 if there is none. */
unsigned block_votes_agreed(const struct block_votes *votes);

#endif
