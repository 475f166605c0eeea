/*
 * A block that starts with an 8-byte magic and ends with the XXH3-128 of all preceding bytes. Used
 * for the catalogue and journal headers, and for the root log's file "kept".
 */
#ifndef PROTOFS_ENGINE_META_CHECKSUMMED_H
#define PROTOFS_ENGINE_META_CHECKSUMMED_H

#include "base/hash.h"
#include "base/slice.h"

constexpr int CHECKSUMMED_MAGIC_SIZE = 8;

/* Writes the magic and the checksum around the other fields. */
static inline void checksummed_finish(uint8_t *bytes, size_t size,
				      const char magic[static CHECKSUMMED_MAGIC_SIZE])
{
	memcpy(bytes, magic, CHECKSUMMED_MAGIC_SIZE);
	struct hash sum = hash_of(bytes, size - HASH_SIZE);
	memcpy(bytes + size - HASH_SIZE, sum.bytes, HASH_SIZE);
}

/* 0 if IN begins with such a block of SIZE bytes; -ENODATA it is shorter; -EBADMSG. */
[[nodiscard]] static inline int checksummed_check(struct slice in, size_t size,
						  const char magic[static CHECKSUMMED_MAGIC_SIZE])
{
	if (size > in.size)
		return -ENODATA;
	struct hash sum = hash_of(in.data, size - HASH_SIZE);
	bool good = memcmp(in.data, magic, CHECKSUMMED_MAGIC_SIZE) == 0 &&
		    memcmp(in.data + size - HASH_SIZE, sum.bytes, HASH_SIZE) == 0;
	return good ? 0 : -EBADMSG;
}

#endif
