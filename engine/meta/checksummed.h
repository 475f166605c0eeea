/*
 * A summed block begins with 8 bytes of magic, and ends with the XXH3-128 of all bytes before that sum. The headers of the
 * catalogue and the journal are such blocks, and so is the root log's file "kept".
 */
#ifndef PROTOFS_ENGINE_META_CHECKSUMMED_H
#define PROTOFS_ENGINE_META_CHECKSUMMED_H

#include "base/hash.h"
#include "base/slice.h"

enum { SUMMED_MAGIC_SIZE = 8 };

/* Writes the magic and the sum around the other fields. */
static inline void summed_finish(uint8_t *bytes, size_t size,
				 const char magic[static SUMMED_MAGIC_SIZE])
{
	memcpy(bytes, magic, SUMMED_MAGIC_SIZE);
	struct hash sum = hash_of(bytes, size - HASH_SIZE);
	memcpy(bytes + size - HASH_SIZE, sum.bytes, HASH_SIZE);
}

/* 0 if IN begins with such a block of SIZE bytes; -ENODATA it is shorter; -EBADMSG. */
MUST_CHECK static inline int summed_check(struct slice in, size_t size,
					  const char magic[static SUMMED_MAGIC_SIZE])
{
	if (size > in.size)
		return -ENODATA;
	struct hash sum = hash_of(in.data, size - HASH_SIZE);
	bool good = memcmp(in.data, magic, SUMMED_MAGIC_SIZE) == 0 &&
		    memcmp(in.data + size - HASH_SIZE, sum.bytes, HASH_SIZE) == 0;
	return good ? 0 : -EBADMSG;
}

#endif
