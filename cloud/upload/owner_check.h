/*
 * Finds a take-over before an upload does: once a minute, and before the first change after a pause.
 * A new owner's claim has the number of this store's next manifest, so one HEAD request suffices.
 * Only if that object exists does the uploader verify the bucket, and fence the store. A request
 * that fails changes nothing, so a machine without a network goes on working.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_OWNER_CHECK_H
#define PROTOFS_CLOUD_UPLOAD_OWNER_CHECK_H

#include <stdatomic.h>
#include <stdint.h>

struct uploader;

struct owner_check {
	struct periodic *worker;
	_Atomic(uint64_t) changed_ms; /* of the last admitted change, by the wall clock */
	uint64_t asked_ms;            /* of the last check, likewise; only WORKER uses it */
	/* Under the uploader's lock. */
	bool is_due;       /* a check is requested or running */
	uint64_t until_ms; /* changes wait for it until then */
};

/* Fails as periodic_start(). uploader_free() stops WORKER. */
[[nodiscard]] int owner_check_start(struct uploader *uploader);

/* Call before a change. After a pause, it waits briefly until a take-over has fenced the source. */
void uploader_check_owner(struct uploader *uploader);

#endif
