/*
 * Counts the live bytes of each segment in one pass over its extents, in any order.
 *
 * The sum of the extents is too high if versions or clones share bytes. Each stride of a segment
 * therefore has one sample byte, at a pseudo-random offset, and a bit that says whether an extent
 * covers it. If no sample is covered twice, the sum stands; otherwise each counts for its stride.
 * The stride grows with the store, so that the bits take at most 32 MiB.
 */
#ifndef PROTOFS_TREE_GC_TALLY_H
#define PROTOFS_TREE_GC_TALLY_H

#include "base/hash_table.h"
#include "tree/lsm/extent_map.h"

enum seen { SEEN_IN_PRESENT, SEEN_IN_PAST /* by snapshots only */, SEEN_KINDS };

struct tally {
	struct hash_link link;
	struct tally *next;
	uint32_t number;
	bool unordered; /* an extent began before END, so the results may be estimates */
	uint64_t end;   /* of the last extent */
	uint64_t extents, bytes[SEEN_KINDS], hits[SEEN_KINDS]; /* HITS: samples, for each extent */
	uint64_t (*samples)[SEEN_KINDS];
	size_t capacity;
	uint64_t live, present, spans; /* the results; LIVE is 0 only without any extent */
	struct candidate *candidate;   /* for the caller */
};

struct tallies {
	struct hash_table by_number;
	struct tally *first, *recent;
	uint64_t stored;
	unsigned shift; /* of the stride */
};

void tallies_init(struct tallies *tallies, uint64_t stored); /* the size of all segments */
void tallies_done(struct tallies *tallies);
/* Finds or creates the tally of segment NUMBER. nullptr: out of memory. */
struct tally *tally_of(struct tallies *tallies, uint32_t number);
[[nodiscard]] int tally_add(const struct tallies *tallies, struct tally *tally,
			    const struct extent *extent, bool present);
void tallies_finish(struct tallies *tallies); /* computes the results */

#endif
