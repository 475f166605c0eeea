/*
 * Remembers where frames start in the bytes that have no index: open parts and inherited segments.
 * With a mark for each 4 KiB, finding a frame follows few headers and makes no remote request.
 *
 * A direct-mapped cache for the whole engine, which covers 256 MiB. Marks never become wrong: while
 * the engine is open, no segment's bytes change, and no number is reused. Lock-free.
 */
#ifndef PROTOFS_ENGINE_READ_FRAME_MARKS_H
#define PROTOFS_ENGINE_READ_FRAME_MARKS_H

#include <stdatomic.h>
#include <stdint.h>

constexpr int FRAME_MARKS_SPAN = 4096;
constexpr int FRAME_MARKS_SLOTS = 1 << 16;

/* Empty if zeroed. */
struct frame_marks {
	_Atomic uint64_t slots[FRAME_MARKS_SLOTS];
};

/* Notes that a frame starts at OFFSET of the segment NUMBER. */
void frame_marks_add(struct frame_marks *marks, uint32_t number, uint64_t offset);

/* The last marked frame that starts after LOW, and at or before HIGH. LOW if there is none. */
uint64_t frame_marks_find(struct frame_marks *marks, uint32_t number, uint64_t low, uint64_t high);

#endif
