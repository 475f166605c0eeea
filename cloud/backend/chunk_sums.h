/*
 * Chunk checksums: metadata with which a reader verifies a range of a plain object. They arrive in
 * the header of the reply that has the range, so they cost no request.
 *
 * The text is the base64 of a u8 log2 of the chunk size, followed by the XXH3-64 of each chunk as a
 * little-endian u64. It has at most 248 characters, since Swift takes no more than 256.
 */
#ifndef PROTOFS_CLOUD_BACKEND_CHUNK_SUMS_H
#define PROTOFS_CLOUD_BACKEND_CHUNK_SUMS_H

#include <protofs/block_store.h>

/* A power of two from 256 KiB on. It grows with SIZE, so it is aligned for any smaller object too. */
uint64_t chunk_size_of(uint64_t size);

/* False if the object has only one chunk, and needs no such metadata. */
bool chunk_sums_of(const void *data, size_t size, struct chunk_sums *ret);

/*
 * Whether DATA consists of whole chunks from OFFSET of the object on, which match SUMS. False for
 * empty or malformed SUMS.
 */
bool chunk_sums_match(const struct chunk_sums *sums, const void *data, size_t size,
		      uint64_t offset);

#endif
