/* The rate of an upload, averaged over the last ten minutes. Pure; it needs no timer. */
#ifndef PROTOFS_CLOUD_USAGE_RATE_H
#define PROTOFS_CLOUD_USAGE_RATE_H

#include <stdbool.h>
#include <stdint.h>

enum { RATE_SLOT_MS = 10000, RATE_SLOTS = 60 };

/* To begin, set BEGAN_MS in a zeroed one. */
struct rate {
	uint64_t began_ms;
	struct rate_slot {
		uint64_t number, bytes;
	} slots[RATE_SLOTS];
};

void rate_add(struct rate *rate, uint64_t now_ms, uint64_t bytes);
/* False during the first slot, which is too short to tell. */
bool rate_per_day(const struct rate *rate, uint64_t now_ms, uint64_t *ret_bytes);

#endif
