/* The current incarnation of each file whose node id was revoked, in a sorted array. */
#include "fs/core/node/revoked.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "fs/core/node/node.h"

static uint64_t first_id(uint64_t id)
{
	return id & ~NODE_INCARNATION_MASK;
}

static uint64_t later_id(uint64_t id, uint64_t incarnations)
{
	return first_id(id) | ((id + incarnations) & NODE_INCARNATION_MASK);
}

/* The index at which the file of ID is, or would be inserted. */
static size_t index_of(const struct revoked *revoked, uint64_t id)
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

static bool is_at(const struct revoked *revoked, size_t index, uint64_t id)
{
	return index < revoked->count && first_id(revoked->ids[index]) == first_id(id);
}

uint64_t revoked_current_id(const struct revoked *revoked, uint64_t id)
{
	const size_t index = index_of(revoked, id);

	return later_id(is_at(revoked, index, id) ? revoked->ids[index] : first_id(id),
			revoked->incarnations);
}

int revoked_add(struct revoked *revoked, uint64_t id)
{
	const size_t index = index_of(revoked, id);

	if (id != revoked_current_id(revoked, id))
		return 0;
	if (!is_at(revoked, index, id)) {
		int r = array_reserve(&revoked->ids, &revoked->capacity, revoked->count + 1,
				      sizeof(id));
		if (r < 0)
			return r;
		memmove(revoked->ids + index + 1, revoked->ids + index,
			(revoked->count - index) * sizeof(id));
		revoked->count++;
		revoked->ids[index] = first_id(id);
	}
	revoked->ids[index] = later_id(revoked->ids[index], NODE_INCARNATION_ONE);
	return 0;
}

void revoked_add_all(struct revoked *revoked)
{
	revoked->incarnations += NODE_INCARNATION_ONE;
}

void revoked_done(struct revoked *revoked)
{
	free(revoked->ids);
}
