/* Canonical decimal numbers for file names: no sign, spaces or leading zeros. */
#ifndef PROTOFS_BASE_DECIMAL_H
#define PROTOFS_BASE_DECIMAL_H

#include <stdint.h>

#include "base/attr.h"

/* Parses the digits at *TEXT and advances it. -EINVAL none, a leading zero, or overflow. */
MUST_CHECK int decimal_take(const char **text, uint64_t *ret);

/* TEXT is such a number and nothing else: -EINVAL otherwise. */
MUST_CHECK int decimal_parse(const char *text, uint64_t *ret);

enum { DECIMAL_SIZE = 21 };

/* Writes VALUE and a NUL; returns TEXT. snprintf(3) would cost a fifth of a large listing. */
char *decimal_format(uint64_t value, char text[static DECIMAL_SIZE]);

#endif
