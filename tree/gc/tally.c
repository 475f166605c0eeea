/* Sums and samples the extents of each segment; see tally.h. */
#include "tree/gc/tally.h"

#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/hash.h"

constexpr int SAMPLES_MAX = 1 << 26; /* two bits each, in arrays that may be half empty */

void tallies_init(struct tallies *tallies, uint64_t stored)
{
	*tallies = (struct tallies){.stored = stored, .shift = PAGE_SHIFT};
	while (stored >> tallies->shift > SAMPLES_MAX)
		tallies->shift++;
}

void tallies_done(struct tallies *tallies)
{
	hash_table_done(&tallies->by_number);
	while (tallies->first) {
		struct tally *tally = tallies->first;
		tallies->first = tally->next;
		free(tally->samples);
		free(tally);
	}
}

struct tally *tally_of(struct tallies *tallies, uint32_t number)
{
	if (tallies->recent && tallies->recent->number == number)
		return tallies->recent;
	struct tally *tally = HASH_ENTRY(
		hash_table_find(&tallies->by_number, &number, sizeof(number)), struct tally, link);
	if (!tally) {
		tally = malloc(sizeof(*tally));
		if (!tally)
			return nullptr;
		*tally = (struct tally){.number = number, .next = tallies->first};
		tallies->first = tally;
		hash_table_insert(&tallies->by_number, &tally->link, &tally->number,
				  sizeof(number));
	}
	tallies->recent = tally;
	return tally;
}

/* How many samples of the segment lie before OFFSET. Regular ones could all miss a regular pattern. */
static uint64_t samples_before(const struct tallies *tallies, uint32_t number, uint64_t offset)
{
	const uint64_t mask = ((uint64_t)1 << tallies->shift) - 1;
	const uint64_t stride = pointer_make(number, offset & ~mask);

	return (offset >> tallies->shift) +
	       ((hash64_of(&stride, sizeof(stride)) & mask) < (offset & mask));
}

int tally_add(const struct tallies *tallies, struct tally *tally, const struct extent *extent,
	      bool present)
{
	const enum seen seen = present ? SEEN_IN_PRESENT : SEEN_IN_PAST;
	const uint64_t from = pointer_offset(extent->pointer), to = from + extent_stored(extent);

	tally->unordered |= from < tally->end;
	tally->end = to;
	tally->extents++;
	tally->bytes[seen] += to - from;
	if (to > tallies->stored) /* newer than the census, or corrupt */
		return 0;
	const uint64_t end = samples_before(tallies, tally->number, to);
	if (end / 64 >= tally->capacity &&
	    array_reserve_zeroed(&tally->samples, &tally->capacity, (size_t)(end / 64 + 1),
				 sizeof(*tally->samples)) < 0)
		return -ENOMEM;
	for (uint64_t at = samples_before(tallies, tally->number, from); at < end;) {
		const uint64_t count = end - at < 64 - at % 64 ? end - at : 64 - at % 64;
		tally->samples[at / 64][seen] |= UINT64_MAX >> (64 - count) << at % 64;
		tally->hits[seen] += count;
		at += count;
	}
	return 0;
}

/* The bytes that the extents of this kind add. Those of the present come first. */
static uint64_t distinct_bytes(const struct tallies *tallies, const struct tally *tally,
			       enum seen seen)
{
	uint64_t distinct = 0;

	for (size_t i = 0; i < tally->capacity; i++) {
		const uint64_t taken = seen == SEEN_IN_PAST ? tally->samples[i][SEEN_IN_PRESENT]
							    : 0;
		distinct += (uint64_t)__builtin_popcountll(tally->samples[i][seen] & ~taken);
	}
	const uint64_t sampled = distinct << tallies->shift;
	return distinct < tally->hits[seen] && sampled < tally->bytes[seen] ? sampled
									    : tally->bytes[seen];
}

void tallies_finish(struct tallies *tallies)
{
	for (struct tally *tally = tallies->first; tally; tally = tally->next) {
		const uint64_t sum = tally->bytes[SEEN_IN_PRESENT] + tally->bytes[SEEN_IN_PAST];
		tally->present = distinct_bytes(tallies, tally, SEEN_IN_PRESENT);
		tally->live = tally->present + distinct_bytes(tallies, tally, SEEN_IN_PAST);
		tally->spans = tally->live ? tally->extents / (sum / tally->live) : 0;
	}
}
