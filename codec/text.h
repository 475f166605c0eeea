/*
 * Atom pointers and times as text. A parser consumes the whole string, or returns -EINVAL
 * (malformed) or -ERANGE.
 */
#ifndef PROTOFS_CODEC_TEXT_H
#define PROTOFS_CODEC_TEXT_H

#include <stdint.h>

#include "base/text/text_size.h"
#include "base/uuid.h"

struct engine_pointer;

/* What utc_format() of base/text/utc.h writes, with 0 to 9 digits after the second. */
[[nodiscard]] int text_parse_time(const char *text, uint64_t *ret_ns);

/*
 * Parses <uuid>/<offset>. A pasted path is accepted too: a prefix up to "atoms/" and a suffix
 * ".json" or ".frame" are ignored.
 */
[[nodiscard]] int text_parse_pointer(const char *text, struct engine_pointer *ret);

constexpr int TEXT_POINTER_LENGTH = UUID_TEXT_LENGTH + 22;

/* Writes a NUL too, and returns TEXT. */
char *text_pointer(const struct engine_pointer *pointer, char text[static TEXT_POINTER_LENGTH]);

/* The ending of a regular noun that follows COUNT. */
static inline const char *text_plural(uint64_t count)
{
	return count == 1 ? "" : "s";
}

#endif
