/*
 * Slows writers to the speed of the upload, like the write throttle of ZFS. Pure: the caller has
 * the lock and the clock.
 *
 * Writers run freely until the backlog reaches three quarters of its maximum. From there their rate
 * falls smoothly towards zero, so the backlog settles where that rate equals the upload's. This needs no
 * estimate of the uplink, and evens out blocks that complete together.
 *
 * With durability=cloud, writers also slow down while the upload window is full. They then share a
 * fraction of the upload's rate equally, so a small write waits little, and never behind a large one.
 */
#ifndef PROTOFS_STORE_REMOTE_THROTTLE_H
#define PROTOFS_STORE_REMOTE_THROTTLE_H

#include <stdint.h>

constexpr uint64_t THROTTLE_OPEN = UINT64_MAX; /* as a rate */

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

/* The longest delay of a write of SIZE bytes at a full window. WRITERS wait, including this one. */
uint64_t throttle_delay_ms(uint64_t size, unsigned writers, uint64_t upload_rate);

#endif
