/*
 * The upload window of durability=cloud: how many full blocks may await their upload before writers
 * slow down. A commit waits for all of them. Pure; guarded by the uploader's lock.
 *
 * Like a delay-based congestion window, it is the measured rate times a delay. The delay is
 * WINDOW_DELAY_MS, or more if a single block takes longer: if each connection is slow but the uplink
 * is not, a smaller window would cost throughput and shorten no commit.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_WINDOW_H
#define PROTOFS_CLOUD_UPLOAD_WINDOW_H

#include <stdint.h>

constexpr int WINDOW_DELAY_MS = 300;

/* Starts zeroed. */
struct upload_window {
	uint64_t sent, delivered; /* bytes of the blocks that have begun, and ended */
	uint64_t sent_ms;         /* when the newest began */
	uint64_t load, load_ms; /* the bytes in flight, summed over each ms until LOAD_MS; wraps */
	uint64_t rate;          /* bytes a second; 0: not measured yet */
	uint64_t block_ms;      /* the upload time of a block that has the uplink to itself */
	uint64_t contended_until_ms;
};

/* The upload of one full block. */
struct window_flight {
	uint64_t size, began_ms;
	uint64_t delivered, load; /* the window's, at that time */
};

struct window_flight upload_window_send(struct upload_window *window, uint64_t size,
					uint64_t now_ms);
/* One of these two ends each flight. */
void upload_window_deliver(struct upload_window *window, const struct window_flight *flight,
			   uint64_t now_ms);
void upload_window_cancel(struct upload_window *window, const struct window_flight *flight,
			  uint64_t now_ms);

/* A commit waits behind blocks of a writer. For a while, latency matters more than throughput. */
void upload_window_contend(struct upload_window *window, uint64_t now_ms);

/* Neither returns 0. BANDWIDTH is the configured limit, or 0. */
uint64_t upload_window_rate(const struct upload_window *window, uint64_t bandwidth);
uint64_t upload_window_blocks(const struct upload_window *window, uint64_t bandwidth,
			      uint64_t block_size, uint64_t now_ms);

#endif
