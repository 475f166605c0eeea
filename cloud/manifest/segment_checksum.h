/*
 * Computes the checksum that a manifest records for a segment, from bytes that arrive in pieces of
 * any size: XXH3-128 over the XXH3-128 of each SOURCE_SUM_SIZE chunk. The last chunk may be short.
 */
#ifndef PROTOFS_CLOUD_MANIFEST_SEGMENT_CHECKSUM_H
#define PROTOFS_CLOUD_MANIFEST_SEGMENT_CHECKSUM_H

#include "base/hash.h"

struct segment_checksum {
	struct hash_stream *chunk, *total;
	uint64_t offset, length; /* bytes added so far, and bytes that the checksum covers */
};

[[nodiscard]] int segment_checksum_init(struct segment_checksum *sum,
					uint64_t length); /* -ENOMEM */
void segment_checksum_done(struct segment_checksum *sum); /* accepts a zeroed struct */

/* Adds the next SIZE bytes. Bytes past LENGTH are ignored. */
void segment_checksum_add(struct segment_checksum *sum, const uint8_t *data, size_t size);
/* True once all bytes were added and their checksum is not EXPECTED. */
bool segment_checksum_differs(const struct segment_checksum *sum, const struct hash *expected);

#endif
