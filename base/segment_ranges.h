/*
 * A set of byte ranges of segments, such as those that are corrupt or lost. A zeroed struct is an
 * empty set. The ranges are sorted by UUID and offset; none is empty, and none touches another.
 */
#ifndef PROTOFS_BASE_SEGMENT_RANGES_H
#define PROTOFS_BASE_SEGMENT_RANGES_H

#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/uuid.h"

constexpr int SEGMENT_RANGES_MAX = 16384;
constexpr int SEGMENT_RANGE_ENCODED_SIZE = 32;

/* The bytes [FROM, TO) of a segment. */
struct segment_range {
	struct uuid segment;
	uint64_t from, to;
};

struct segment_ranges {
	struct segment_range *items;
	size_t count, capacity;
};

void segment_ranges_done(struct segment_ranges *set);

/* Both return -ENOMEM, or -E2BIG beyond SEGMENT_RANGES_MAX, and then change nothing. */
[[nodiscard]] int segment_ranges_add(struct segment_ranges *set, const struct segment_range *range);
[[nodiscard]] int segment_ranges_remove(struct segment_ranges *set,
					const struct segment_range *range);
/* The same for each range of OTHER. After an error, SET may be partly changed. */
[[nodiscard]] int segment_ranges_add_all(struct segment_ranges *set,
					 const struct segment_ranges *other);
[[nodiscard]] int segment_ranges_remove_all(struct segment_ranges *set,
					    const struct segment_ranges *other);

/* Whether SET overlaps RANGE. RET (may be nullptr) is the first overlap, which lies within RANGE. */
bool segment_ranges_find(const struct segment_ranges *set, const struct segment_range *range,
			 struct segment_range *ret);
/* Whether SET has all of RANGE. */
bool segment_ranges_cover(const struct segment_ranges *set, const struct segment_range *range);
uint64_t segment_ranges_bytes(const struct segment_ranges *set);
/* DATA holds the bytes of RANGE. Zeroes those that are in SET. */
void segment_ranges_zero(const struct segment_ranges *set, const struct segment_range *range,
			 void *data);

/* Appends a u32 count, and for each range its UUID, u64 from and u64 to. */
[[nodiscard]] int segment_ranges_encode(const struct segment_ranges *set, struct buf *ret);
/* Consumes such a list, and adds it to SET. -EBADMSG it is short, or has an empty range. */
[[nodiscard]] int segment_ranges_decode(struct slice *in, struct segment_ranges *set);

#endif
