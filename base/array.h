/* Growable arrays. */
#ifndef PROTOFS_BASE_ARRAY_H
#define PROTOFS_BASE_ARRAY_H

#include <stddef.h>

#include "base/attr.h"

/*
 * Ensures capacity for COUNT items. ARRAY is the address of the item pointer, which starts as NULL,
 * may move, and is released by free(3). On -ENOMEM nothing changes.
 */
MUST_CHECK int array_reserve(void *array, size_t *capacity, size_t count, size_t item_size);

/* The same, and zeroes the added capacity. */
MUST_CHECK int array_reserve_zeroed(void *array, size_t *capacity, size_t count, size_t item_size);

#endif
