/* UUIDs: 16 bytes; in text always the canonical 36 lower-case characters of Python's str(uuid). */
#ifndef PROTOFS_BASE_UUID_H
#define PROTOFS_BASE_UUID_H

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "base/attr.h"

enum { UUID_TEXT_LENGTH = 36 };

struct uuid {
	uint8_t bytes[16];
};

/* A random (version 4) UUID from the kernel. -errno of getrandom(2). */
PROTOFS_API MUST_CHECK int uuid_random(struct uuid *ret);

/*
 * A version 7 UUID, of the time NOW_MS since 1970, which sorts behind LAST even if the clock was set back: byte by byte,
 * so in text, too. LAST may be zero. -errno of getrandom(2).
 */
PROTOFS_API MUST_CHECK int uuid_after(const struct uuid *last, uint64_t now_ms, struct uuid *ret);

/* Whether uuid_after() made it, or somebody else did as it does. */
static inline bool uuid_is_ordered(const struct uuid *uuid)
{
	return uuid->bytes[6] >> 4 == 7;
}

/* TEXT must be exactly the canonical form, lower-case: anything else is -EINVAL. */
PROTOFS_API MUST_CHECK int uuid_parse(const char *text, struct uuid *ret);

/* The same at the beginning of *TEXT, which then points behind the UUID. Looks at 36 characters at most. */
MUST_CHECK int uuid_take(const char **text, struct uuid *ret);

/* What people and other programs type: capitals are taken, too, and a UUID without its dashes. */
MUST_CHECK int uuid_parse_typed(const char *text, struct uuid *ret);

/* Writes 36 characters and a NUL; returns TEXT. */
PROTOFS_API char *uuid_format(const struct uuid *uuid, char text[static UUID_TEXT_LENGTH + 1]);

static inline bool uuid_equal(const struct uuid *a, const struct uuid *b)
{
	return memcmp(a->bytes, b->bytes, sizeof(a->bytes)) == 0;
}

static inline bool uuid_is_zero(const struct uuid *uuid)
{
	return uuid_equal(uuid, &(struct uuid){{0}});
}

#endif
