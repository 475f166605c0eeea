/* The parser of numbers with units, in all options and flags. protofs(1) lists the forms. */
#ifndef PROTOFS_STORE_CONFIG_VALUE_H
#define PROTOFS_STORE_CONFIG_VALUE_H

#include <stdint.h>

#include "base/reterr.h"

enum value_unit {
	VALUE_COUNT,   /* digits only */
	VALUE_SIZE,    /* bytes: 4096, 500M, 1.5 GB; units are powers of 1024 */
	VALUE_RATE,    /* bytes a second; a small b is refused, since it often means bits */
	VALUE_TIME,    /* milliseconds: 500ms, 30s, 5min, 1.5h */
	VALUE_TIMEOUT, /* the same; a bare number is in seconds */
	VALUE_AGE,     /* the same, always with a unit */
	VALUE_PERIOD,  /* an age, or "off", which is 0 whatever the minimum */
};

/*
 * Reads all of TEXT, a number from MIN to MAX.
 * 0        RET is set
 * 1        the same, but TEXT is a VALUE_TIME without a unit: it was taken as milliseconds
 * -EINVAL  it is no such value; ERR says which it takes
 */
[[nodiscard]] int value_read(enum value_unit unit, const char *text, uint64_t min, uint64_t max,
			     uint64_t *ret, struct reterr *err);

constexpr int VALUE_TEXT_SIZE = 32;

/* Uses the largest unit that divides VALUE, up to days. Returns TEXT. */
const char *value_print(enum value_unit unit, uint64_t value, char text[static VALUE_TEXT_SIZE]);

#endif
