/*
 * Decides from samples of the uploader's status whether the bucket has stopped making progress. Pure.
 * A transfer that is slow, or waits for its share of the bandwidth, is no stall.
 */
#ifndef PROTOFS_DAEMON_STOP_STALL_H
#define PROTOFS_DAEMON_STOP_STALL_H

#include <stdint.h>

struct block_store_status;
struct uploader_status;

/* Less than the worker pool waits at a stop before it aborts the connection to the kernel. */
constexpr int STALL_MS = 8000;

struct stall {
	uint64_t uploaded, failures; /* counters at the last sample */
	uint64_t moved_ms;           /* when the bucket last did not hold up the upload */
	uint64_t failing_ms;         /* the first failure since an object arrived, or 0 */
	uint64_t busy_ms;            /* when the uploader last had work */
};

void stall_init(struct stall *stall, uint64_t now_ms);
/* True if the uploader has backed off, or its requests have hung or failed for STALL_MS. */
bool stall_sample(struct stall *stall, const struct uploader_status *upload,
		  const struct block_store_status *remote, uint64_t now_ms);

#endif
