/* Unsigned decimal parsing, without spaces or prefix. -EINVAL malformed; -ERANGE overflow. */
#ifndef PROTOFS_BASE_DIGITS_H
#define PROTOFS_BASE_DIGITS_H

#include <stdint.h>

#include "base/attr.h"

/* Parses one or more digits at *TEXT, and advances it on success. */
MUST_CHECK int digits_take(const char **text, uint64_t *ret);

/* TEXT is digits and nothing else. */
MUST_CHECK int digits_parse(const char *text, uint64_t *ret);

#endif
