/*
 * Makes the writers of a store that evicts wait for its upload, on an owner and a member alike. The
 * throttle keeps them below disk_max. One that gets there anyway waits for as long as the upload works.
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
};

/* engine_eviction.throttle and engine_options.wait_for_room. ARG is the store_cloud. */
void backpressure_throttle(void *arg, uint64_t size);
int backpressure_await_room(void *arg);

#endif
