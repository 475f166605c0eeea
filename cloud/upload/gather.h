/*
 * Group commit for durability=cloud: a pause after a manifest lets the callers that it releases join
 * the next round. Otherwise concurrent writers form two groups, and each waits for two rounds.
 *
 * The pause ends when all callers have joined, when they stop arriving, or after half the duration
 * of the manifest's upload. Pure; guarded by the uploader's lock.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_GATHER_H
#define PROTOFS_CLOUD_UPLOAD_GATHER_H

#include <stdint.h>

/* Zeroed when a round opens. */
struct upload_gather {
	unsigned expected; /* callers that were waiting at the last manifest */
	unsigned joined;   /* callers that have asked for the next round */
	uint64_t last_ms;  /* when the last one did, or the pause began */
	uint64_t gap_ms;   /* the pause ends this long after LAST_MS */
	uint64_t limit_ms; /* ... or at this time */
};

/* A manifest was confirmed after TOOK_MS. WAITING counts the callers of this round and the next. */
void upload_gather_begin(struct upload_gather *gather, unsigned waiting, uint64_t now_ms,
			 uint64_t took_ms);
void upload_gather_join(struct upload_gather *gather, uint64_t now_ms);
/* When the pause ends unless another caller joins; 0: there is no pause. */
uint64_t upload_gather_end_ms(const struct upload_gather *gather);

#endif
