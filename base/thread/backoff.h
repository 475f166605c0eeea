/* Exponential backoff, in any unit. The caller keeps the last pause, and zeroes it after a success. */
#ifndef PROTOFS_BASE_THREAD_BACKOFF_H
#define PROTOFS_BASE_THREAD_BACKOFF_H

#include <stdint.h>

/* The pause after LAST: twice as long, at least FIRST, and never above MAX. */
static inline uint64_t backoff_next(uint64_t last, uint64_t first, uint64_t max)
{
	if (last > max / 2 || first > max)
		return max;
	return 2 * last > first ? 2 * last : first;
}

/* For a caller that counts instead: the pause after so many FAILURES in a row. */
static inline uint64_t backoff_after(unsigned failures, uint64_t first, uint64_t max)
{
	uint64_t pause = 0;

	for (unsigned i = 0; i < failures && pause < max; i++)
		pause = backoff_next(pause, first, max);
	return pause;
}

#endif
