/*
 * Makes the writers of a store wait for its upload, on an owner and a member alike. The throttle keeps
 * them below disk_max, and with durability=cloud within the upload window. One that reaches disk_max
 * anyway waits for as long as the upload works.
 */
#ifndef PROTOFS_STORE_REMOTE_BACKPRESSURE_H
#define PROTOFS_STORE_REMOTE_BACKPRESSURE_H

#include "base/lock.h"
#include "cloud/upload/pressure.h"
#include "store/remote/throttle.h"

struct backpressure {
	/* Of all below. Precedes the uploader's lock, and keeps the uploader and the evictor alive. */
	struct mutex lock;
	struct throttle throttle;
	uint64_t sampled_ms; /* when the next two were read */
	struct upload_pressure upload;
	uint64_t rate;
	uint64_t waited_ms;   /* when a writer last waited at the limit */
	uint64_t progress_ms; /* when that episode began, or the upload last worked */

	/* The upload window. */
	struct upload_queue queue;
	uint64_t queue_ms; /* when QUEUE was read */
	uint64_t admitted; /* bytes since then */
	uint64_t moved_ms; /* when the window became full, or a block last left it */
	unsigned delayed;  /* writers that wait for it */
};

/* engine_eviction.throttle and engine_options.wait_for_room. ARG is the store_cloud. */
uint64_t backpressure_throttle(void *arg, uint64_t size);
int backpressure_await_room(void *arg);

#endif
