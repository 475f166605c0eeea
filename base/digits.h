/* Decimal numbers in text: no sign, no space, no prefix. -EINVAL the text is none; -ERANGE it has more than 64 bits. */
#ifndef PROTOFS_BASE_DIGITS_H
#define PROTOFS_BASE_DIGITS_H

#include <stdint.h>

#include "base/attr.h"

/* Takes all digits at *TEXT, one at least, and moves *TEXT behind them. After an error it has not moved. */
MUST_CHECK int digits_take(const char **text, uint64_t *ret);

/* TEXT is digits and nothing else. */
MUST_CHECK int digits_parse(const char *text, uint64_t *ret);

#endif
