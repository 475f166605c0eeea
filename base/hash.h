/*
 * XXH3 checksums: they detect corruption, not tampering. A 128-bit checksum is stored and printed
 * in xxHash's canonical (big-endian) form, as by `xxh128sum`.
 */
#ifndef PROTOFS_BASE_HASH_H
#define PROTOFS_BASE_HASH_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/attr.h"

enum { HASH_SIZE = 16, HASH_TEXT_LENGTH = 32 };

struct hash {
	uint8_t bytes[HASH_SIZE];
};

struct hash hash_of(const void *data, size_t size);
uint64_t hash64_of(const void *data, size_t size);

/* An incremental checksum. -ENOMEM; hash_stream_free() accepts nullptr. */
struct hash_stream;
[[nodiscard]] int hash_stream_new(struct hash_stream **ret);
void hash_stream_free(struct hash_stream *stream);
void hash_stream_reset(struct hash_stream *stream);
void hash_stream_update(struct hash_stream *stream, const void *data, size_t size);
struct hash hash_stream_sum(const struct hash_stream *stream);

/* Writes 32 hex digits and a NUL; returns TEXT. */
PROTOFS_API char *hash_format(const struct hash *hash, char text[static HASH_TEXT_LENGTH + 1]);
/* TEXT begins with 32 lower-case hex digits; -EINVAL otherwise. */
[[nodiscard]] int hash_parse(const char *text, struct hash *ret);

static inline bool hash_equal(const struct hash *a, const struct hash *b)
{
	return memcmp(a->bytes, b->bytes, sizeof(a->bytes)) == 0;
}

#endif
