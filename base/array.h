/* Growable arrays. */
#ifndef PROTOFS_BASE_ARRAY_H
#define PROTOFS_BASE_ARRAY_H

#include <errno.h>
#include <stddef.h>

/*
 * Ensures capacity for COUNT items. ARRAY is the address of the item pointer, which starts as nullptr,
 * may move, and is released by free(3). On -ENOMEM nothing changes.
 */
[[nodiscard]] int array_reserve(void *array, size_t *capacity, size_t count, size_t item_size);

/* The same, and zeroes the added capacity. */
[[nodiscard]] int array_reserve_zeroed(void *array, size_t *capacity, size_t count,
				       size_t item_size);

/*
 * Appends a value to the array ITEMS of *LIST, a struct that also has the members count and capacity.
 * Returns 0 or -ENOMEM. LIST is evaluated several times.
 */
#define ARRAY_APPEND(list, items, ...)                                                             \
	(array_reserve((void *)&(list)->items, &(list)->capacity, (list)->count + 1,               \
		       sizeof(*(list)->items)) < 0                                                 \
		 ? -ENOMEM                                                                         \
		 : ((list)->items[(list)->count++] = (__VA_ARGS__), 0))

/* The index of the first of the sorted ITEMS that is not below KEY. COMPARE gets an item and KEY. */
static inline size_t array_lower_bound(const void *items, size_t count, size_t item_size,
				       const void *key, int (*compare)(const void *, const void *))
{
	size_t low = 0, high = count;

	while (low < high) {
		const size_t middle = low + (high - low) / 2;
		if (compare((const char *)items + middle * item_size, key) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

#endif
