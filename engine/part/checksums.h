/*
 * A part's checksums, computed as it is written (open_part.c) or reread (seal.c): XXH3-128 of each 64 KiB
 * page, and of each MiB of the segment that ends in the part.
 *
 * The arrays never move, so readers may use completed entries while the one writer appends.
 */
#ifndef PROTOFS_ENGINE_PART_CHECKSUMS_H
#define PROTOFS_ENGINE_PART_CHECKSUMS_H

#include <stddef.h>
#include <stdint.h>

#include "base/hash.h"

struct part_checksums {
	uint64_t start;  /* stream offset of the part */
	uint64_t length; /* bytes of the part that were fed */
	uint64_t length_max;
	struct hash *pages; /* length / PART_PAGE_SIZE whole ones */
	uint64_t mib_first; /* number of the first MiB that ends after START */
	struct hash *mibs;  /* (start + length) / MiB - mib_first whole ones */
	struct hash_stream *page;
	struct hash_stream *mib;
	uint64_t *blocks; /* optional: the start of the checksum of each whole 4 KiB */
	struct hash_stream *block;
};

/*
 * HEAD are the bytes of the segment from the last MiB boundary up to START: start % MiB of them.
 * -ENOMEM. Freed by part_checksums_free (accepts nullptr).
 */
[[nodiscard]] int part_checksums_new(uint64_t start, uint64_t length_max, const void *head,
				     struct part_checksums **ret);
/* Before the first byte is fed: also checksums each block (block_sums.h). -ENOMEM. */
[[nodiscard]] int part_checksums_add_blocks(struct part_checksums *sums);
void part_checksums_free(struct part_checksums *sums);
void part_checksums_feed(struct part_checksums *sums, const void *data, size_t size);

static inline uint64_t part_checksums_mib_count(const struct part_checksums *sums, uint64_t length)
{
	uint64_t whole = (sums->start + length) >> 20;
	return whole > sums->mib_first ? whole - sums->mib_first : 0;
}

/* The checksum of the last, partial page. */
struct hash part_checksums_tail(const struct part_checksums *sums);

#endif
