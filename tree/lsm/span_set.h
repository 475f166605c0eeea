/* A set of byte ranges in segments. It counts a byte once, however many extents share it. */
#ifndef PROTOFS_TREE_LSM_SPAN_SET_H
#define PROTOFS_TREE_LSM_SPAN_SET_H

#include <stddef.h>
#include <stdint.h>

struct span {
	uint64_t pointer;
	uint32_t size;
	uint32_t order; /* for the caller; joined spans keep the lowest */
};

/* Zero-initialize it. */
struct span_set {
	struct span *spans;
	size_t count, capacity;
	/* If not 0, bounds COUNT: the set then drops its upper part, and records where in END. */
	size_t count_max;
	uint64_t begin, end; /* bytes outside [BEGIN, END) are ignored; END 0: no limit */
};

void span_set_done(struct span_set *set);
[[nodiscard]] int span_set_add(struct span_set *set, uint64_t pointer, uint64_t size,
			       uint32_t order);
/* Sorts the spans, and joins those that overlap (not those that only touch). Returns their bytes. */
uint64_t span_set_merge(struct span_set *set);
/* After a merge: returns the span that contains POINTER, or nullptr. */
const struct span *span_set_find(const struct span_set *set, uint64_t pointer);

#endif
