/* A limit on bandwidth: a transfer runs at full speed, and the next one waits for its share of time. */
#ifndef PROTOFS_CLOUD_BACKEND_PACE_H
#define PROTOFS_CLOUD_BACKEND_PACE_H

#include <stdint.h>

/* The time that SIZE bytes take at RATE bytes a second. A RATE of 0 is no limit. */
static inline uint64_t pace_duration_us(uint64_t size, uint64_t rate)
{
	return rate > 0 ? (uint64_t)((double)size * 1e6 / (double)rate) : 0;
}

/* Returns when SIZE bytes may be transferred, and moves *FREE_US to the end of their time. */
static inline uint64_t pace_reserve(uint64_t *free_us, uint64_t now_us, uint64_t size,
				    uint64_t rate)
{
	const uint64_t at_us = *free_us > now_us ? *free_us : now_us;

	if (rate > 0)
		*free_us = at_us + pace_duration_us(size, rate);
	return at_us;
}

#endif
