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
static size_t place_of(const struct revoked *revoked, uint64_t id)
{
	size_t low = 0, high = revoked->count;

	while (low < high) {
		const size_t middle = low + (high - low) / 2;
		if (first_id(revoked->ids[middle]) < first_id(id))
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static bool is_at(const struct revoked *revoked, size_t place, uint64_t id)
{
	return place < revoked->count && first_id(revoked->ids[place]) == first_id(id);
}

uint64_t revoked_present_id(const struct revoked *revoked, uint64_t id)
{
	const size_t place = place_of(revoked, id);

	return later_id(is_at(revoked, place, id) ? revoked->ids[place] : first_id(id),
			revoked->lives);
}

int revoked_add(struct revoked *revoked, uint64_t id)
{
	const size_t place = place_of(revoked, id);

	if (id != revoked_present_id(revoked, id))
		return 0;
	if (!is_at(revoked, place, id)) {
		int r = array_reserve(&revoked->ids, &revoked->capacity, revoked->count + 1,
				      sizeof(id));
		if (r < 0)
			return r;
		memmove(revoked->ids + place + 1, revoked->ids + place,
			(revoked->count - place) * sizeof(id));
		revoked->count++;
		revoked->ids[place] = first_id(id);
	}
	revoked->ids[place] = later_id(revoked->ids[place], NODE_LIFE_ONE);
	return 0;
}

void revoked_add_all(struct revoked *revoked)
{
	revoked->lives += NODE_LIFE_ONE;
}

void revoked_done(struct revoked *revoked)
{
	free(revoked->ids);
}
