#include "fs/core/revoked.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "fs/core/node.h"

static uint64_t first_id(uint64_t id)
{
	return id & ~NODE_LIFE_MASK;
}

static uint64_t later_id(uint64_t id, uint64_t lives)
{
	return first_id(id) | ((id + lives) & NODE_LIFE_MASK);
}

/* Where the file of ID is in the table, or would be. */
static size_t place_of(const struct retired *retired, uint64_t id)
{
	size_t low = 0, high = retired->count;

	while (low < high) {
		const size_t middle = low + (high - low) / 2;
		if (first_id(retired->ids[middle]) < first_id(id))
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static bool is_at(const struct retired *retired, size_t place, uint64_t id)
{
	return place < retired->count && first_id(retired->ids[place]) == first_id(id);
}

uint64_t retired_present_id(const struct retired *retired, uint64_t id)
{
	const size_t place = place_of(retired, id);

	return later_id(is_at(retired, place, id) ? retired->ids[place] : first_id(id),
			retired->lives);
}

int retired_add(struct retired *retired, uint64_t id)
{
	const size_t place = place_of(retired, id);

	if (id != retired_present_id(retired, id))
		return 0;
	if (!is_at(retired, place, id)) {
		int r = array_reserve(&retired->ids, &retired->capacity, retired->count + 1,
				      sizeof(id));
		if (r < 0)
			return r;
		memmove(retired->ids + place + 1, retired->ids + place,
			(retired->count - place) * sizeof(id));
		retired->count++;
		retired->ids[place] = first_id(id);
	}
	retired->ids[place] = later_id(retired->ids[place], NODE_LIFE_ONE);
	return 0;
}

void retired_add_all(struct retired *retired)
{
	retired->lives += NODE_LIFE_ONE;
}

void retired_done(struct retired *retired)
{
	free(retired->ids);
}
