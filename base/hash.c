/* XXH3 checksums, on top of libxxhash. */
#include "base/hash.h"

#include <errno.h>
#include <xxhash.h>
#ifdef PROTOFS_XXHASH_DISPATCH
/* Selects SIMD code at run time: 15 us per MiB instead of 51. */
#include <xxh_x86dispatch.h>
#endif

#include "base/hex.h"

/* A struct hash_stream IS an XXH3_state_t; the name only keeps xxHash out of our headers. */

static struct hash canonical(XXH128_hash_t value)
{
	XXH128_canonical_t bytes;
	struct hash hash;

	XXH128_canonicalFromHash(&bytes, value);
	memcpy(hash.bytes, bytes.digest, sizeof(hash.bytes));
	return hash;
}

struct hash hash_of(const void *data, size_t size)
{
	return canonical(XXH3_128bits(data, size));
}

uint64_t hash64_of(const void *data, size_t size)
{
	return XXH3_64bits(data, size);
}

int hash_stream_new(struct hash_stream **ret)
{
	XXH3_state_t *state = XXH3_createState();
	if (!state)
		return -ENOMEM;
	(void)XXH3_128bits_reset(state);
	*ret = (struct hash_stream *)(void *)state;
	return 0;
}

void hash_stream_free(struct hash_stream *stream)
{
	(void)XXH3_freeState((XXH3_state_t *)(void *)stream);
}

void hash_stream_reset(struct hash_stream *stream)
{
	(void)XXH3_128bits_reset((XXH3_state_t *)(void *)stream);
}

void hash_stream_update(struct hash_stream *stream, const void *data, size_t size)
{
	(void)XXH3_128bits_update((XXH3_state_t *)(void *)stream, data, size);
}

struct hash hash_stream_sum(const struct hash_stream *stream)
{
	return canonical(XXH3_128bits_digest((const XXH3_state_t *)(const void *)stream));
}

char *hash_format(const struct hash *hash, char text[static HASH_TEXT_LENGTH + 1])
{
	return hex_format(hash->bytes, HASH_SIZE, text);
}

int hash_parse(const char *text, struct hash *ret)
{
	struct hash hash;

	if (strnlen(text, HASH_TEXT_LENGTH) < HASH_TEXT_LENGTH ||
	    hex_parse(text, HASH_TEXT_LENGTH, hash.bytes, HASH_SIZE) < 0)
		return -EINVAL;
	*ret = hash;
	return 0;
}
