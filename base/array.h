/* Arrays that grow at their end. */
#ifndef PROTOFS_BASE_ARRAY_H
#define PROTOFS_BASE_ARRAY_H

#include <stddef.h>

#include "base/attr.h"

/*
 * Makes room for COUNT items of ITEM_SIZE bytes. ARRAY is the address of the pointer to the items, which is NULL at
 * first and is released by free(3). The array may move. -ENOMEM, and then nothing has changed.
 */
MUST_CHECK int array_reserve(void *array, size_t *capacity, size_t count, size_t item_size);

#endif
