/*
 * Slows writers to the speed of the upload, like the write throttle of ZFS. Pure: the caller has
 * the lock and the clock.
 *
 * Writers run freely until the backlog reaches three quarters of its maximum. From there their rate
 * falls smoothly towards zero, so the backlog settles where that rate equals the upload's. This needs no
 * estimate of the uplink, and evens out blocks that complete together.
 */
#ifndef PROTOFS_STORE_REMOTE_THROTTLE_H
#define PROTOFS_STORE_REMOTE_THROTTLE_H

#include <stdbool.h>
#include <stdint.h>

#define THROTTLE_OPEN UINT64_MAX /* as a rate */

/* A token bucket that serves writers in their order of arrival. Starts zeroed. */
struct throttle {
	uint64_t asked, granted; /* bytes so far */
	uint64_t granted_ms;
};

/* Bytes a second; never 0. */
uint64_t throttle_rate(uint64_t backlog, uint64_t backlog_max);

/* Queues a write, and returns its ticket. */
uint64_t throttle_ask(struct throttle *throttle, uint64_t size);
/* Whether the write with TICKET may proceed. */
bool throttle_admits(struct throttle *throttle, uint64_t ticket, uint64_t rate, uint64_t now_ms);
/* A queued write of SIZE bytes will not happen. */
void throttle_cancel(struct throttle *throttle, uint64_t size);

#endif
