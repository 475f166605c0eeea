/* A slot holds a segment's number above the offset of the first known frame of one span. */
#include "engine/read/frame_marks.h"

constexpr int OFFSET_BITS = 39; /* a segment's number has 25 */

static uint64_t mark_of(uint32_t number, uint64_t offset)
{
	return (uint64_t)number << OFFSET_BITS | offset;
}

/* The spans of a segment take consecutive slots, so they do not evict each other. */
static _Atomic uint64_t *slot_of(struct frame_marks *marks, uint32_t number, uint64_t span)
{
	constexpr int STRIDE = 40503; /* the slots divided by the golden ratio */

	return &marks->slots[((uint64_t)number * STRIDE + span) % FRAME_MARKS_SLOTS];
}

void frame_marks_add(struct frame_marks *marks, uint32_t number, uint64_t offset)
{
	if (offset >> OFFSET_BITS)
		return;
	_Atomic uint64_t *slot = slot_of(marks, number, offset / FRAME_MARKS_SPAN);
	const uint64_t mark = mark_of(number, offset);
	const uint64_t old = atomic_load_explicit(slot, memory_order_relaxed);

	if (old / FRAME_MARKS_SPAN != mark / FRAME_MARKS_SPAN || old > mark)
		atomic_store_explicit(slot, mark, memory_order_relaxed);
}

uint64_t frame_marks_find(struct frame_marks *marks, uint32_t number, uint64_t low, uint64_t high)
{
	if (high <= low || high >> OFFSET_BITS)
		return low;
	const uint64_t first = low / FRAME_MARKS_SPAN, last = high / FRAME_MARKS_SPAN;

	for (uint64_t back = 0; back <= last - first && back < FRAME_MARKS_SLOTS; back++) {
		const uint64_t span = last - back;
		const uint64_t mark =
			atomic_load_explicit(slot_of(marks, number, span), memory_order_relaxed);
		const uint64_t offset = mark ^ mark_of(number, 0);

		if (offset / FRAME_MARKS_SPAN == span && offset > low && offset <= high)
			return offset;
	}
	return low;
}
