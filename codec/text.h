/*
 * What users and other programs type and read: pointers and times. value.h reads numbers with units.
 * Parsers take the whole text or nothing: -EINVAL what it is not, -ERANGE what does not fit.
 */
#ifndef PROTOFS_CODEC_TEXT_H
#define PROTOFS_CODEC_TEXT_H

#include <stdint.h>

#include "base/attr.h"
#include "base/text_size.h"
#include "base/uuid.h"

struct engine_pointer;

/* What utc_format() of base/utc.h writes, with 0 to 9 digits behind the second. */
MUST_CHECK int text_parse_time(const char *text, uint64_t *ret_ns);

/*
 * <uuid>/<offset>, the UUID as uuid_parse_typed() takes it. A copied path or link may bring along what is before it,
 * up to "atoms/", and ".json" or ".frame".
 */
MUST_CHECK int text_parse_pointer(const char *text, struct engine_pointer *ret);

enum { TEXT_POINTER_LENGTH = UUID_TEXT_LENGTH + 22 };

/* Writes a NUL too, and returns TEXT. */
char *text_pointer(const struct engine_pointer *pointer, char text[static TEXT_POINTER_LENGTH]);

#endif
