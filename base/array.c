/* Capacity management for growable arrays. */
#include "base/array.h"

#include <stdckdint.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

constexpr int CAPACITY_MIN = 4;

int array_reserve(void *array, size_t *capacity, size_t count, size_t item_size)
{
	if (count <= *capacity)
		return 0;
	size_t larger = *capacity ? 2 * *capacity : CAPACITY_MIN;
	if (larger < count)
		larger = count;

	/* The pointer has its own type, so it is copied and not cast. */
	void *items;
	size_t size;
	memcpy(&items, array, sizeof(items));
	void *moved = ckd_mul(&size, larger, item_size) ? nullptr : realloc(items, size);
	if (!moved)
		return -ENOMEM;
	memcpy(array, &moved, sizeof(moved));
	*capacity = larger;
	return 0;
}

int array_reserve_zeroed(void *array, size_t *capacity, size_t count, size_t item_size)
{
	const size_t before = *capacity;
	uint8_t *items;

	const int r = array_reserve(array, capacity, count, item_size);
	if (r < 0 || *capacity == before)
		return r;
	memcpy(&items, array, sizeof(items));
	memset(items + before * item_size, 0, (*capacity - before) * item_size);
	return 0;
}
