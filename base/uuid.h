/* UUIDs: 16 bytes; in text always the canonical 36 lower-case characters of Python's str(uuid). */
#ifndef PROTOFS_BASE_UUID_H
#define PROTOFS_BASE_UUID_H

#include <stdint.h>
#include <string.h>

#include "base/attr.h"

enum { UUID_TEXT_LENGTH = 36 };

struct uuid {
	uint8_t bytes[16];
};

/* A random (version 4) UUID from the kernel. -errno of getrandom(2). */
[[nodiscard]] PROTOFS_API int uuid_random(struct uuid *ret);

/*
 * A version 7 UUID for the Unix time NOW_MS. It sorts after LAST (may be zero), as bytes and as
 * text, even if the clock was set back. -errno of getrandom(2).
 */
[[nodiscard]] PROTOFS_API int uuid_after(const struct uuid *last, uint64_t now_ms,
					 struct uuid *ret);

/* Whether UUID is of version 7. */
static inline bool uuid_is_ordered(const struct uuid *uuid)
{
	return uuid->bytes[6] >> 4 == 7;
}

/* TEXT must be exactly the canonical form, lower-case: anything else is -EINVAL. */
[[nodiscard]] PROTOFS_API int uuid_parse(const char *text, struct uuid *ret);

/* Parses a UUID at the start of *TEXT and advances it. Reads at most 36 characters. */
[[nodiscard]] int uuid_take(const char **text, struct uuid *ret);

/* Lenient parsing of user input: accepts upper case, and no dashes. */
[[nodiscard]] int uuid_parse_typed(const char *text, struct uuid *ret);

/* Writes 36 characters and a NUL; returns TEXT. */
PROTOFS_API char *uuid_format(const struct uuid *uuid, char text[static UUID_TEXT_LENGTH + 1]);

static inline bool uuid_equal(const struct uuid *a, const struct uuid *b)
{
	return memcmp(a->bytes, b->bytes, sizeof(a->bytes)) == 0;
}

static inline bool uuid_is_zero(const struct uuid *uuid)
{
	return uuid_equal(uuid, &(struct uuid){{}});
}

#endif
