/* Sums bytes in a ring of time slots. */
#include "cloud/usage/rate.h"

enum { MS_PER_DAY = 24 * 60 * 60 * 1000 };

void rate_add(struct rate *rate, uint64_t now_ms, uint64_t bytes)
{
	const uint64_t number = (now_ms - rate->began_ms) / RATE_SLOT_MS;
	struct rate_slot *slot = &rate->slots[number % RATE_SLOTS];

	if (slot->number != number)
		*slot = (struct rate_slot){.number = number};
	slot->bytes += bytes;
}

bool rate_per_day(const struct rate *rate, uint64_t now_ms, uint64_t *ret_bytes)
{
	const uint64_t age_ms = now_ms - rate->began_ms, newest = age_ms / RATE_SLOT_MS;
	const uint64_t oldest = newest < RATE_SLOTS ? 0 : newest - RATE_SLOTS + 1;
	uint64_t bytes = 0;

	if (newest == 0)
		return false;
	for (unsigned i = 0; i < RATE_SLOTS; i++)
		if (rate->slots[i].number >= oldest)
			bytes += rate->slots[i].bytes;
	*ret_bytes =
		(uint64_t)((double)bytes * MS_PER_DAY / (double)(age_ms - oldest * RATE_SLOT_MS));
	return true;
}
