/* What throttled writers ask of the uploader. Any thread. */
#ifndef PROTOFS_CLOUD_UPLOAD_PRESSURE_H
#define PROTOFS_CLOUD_UPLOAD_PRESSURE_H

#include <stdint.h>

struct reterr;
struct uploader;

/* As uploader_options.disk_max: the source has the limit, which changes even without writes. */
constexpr uint64_t UPLOAD_DISK_MAX_AUTO = UINT64_MAX;

enum upload_activity {
	ACTIVITY_NONE,
	ACTIVITY_WORKING, /* a request is running, which ends or times out by itself */
	ACTIVITY_FAILING,
};

struct upload_pressure {
	enum upload_activity activity;
	uint64_t uploaded; /* bytes since the start */
	/*
	 * Bytes that await their upload. The tree's log counts twice: it is evictable only when its
	 * round ends, and the next round's log accumulates meanwhile.
	 */
	uint64_t backlog;
	uint64_t retained; /* uploaded bytes that stay local, since the backlog is colder */
};

struct upload_pressure uploader_pressure(struct uploader *uploader);

/* The state of the upload window (window.h). */
struct upload_queue {
	bool works;         /* false during an outage or a stop */
	bool full;          /* it works, and more writes would delay commits */
	uint64_t rate;      /* of the upload, in bytes a second; never 0 */
	uint64_t delivered; /* bytes of full blocks since the start */
};

/* For a writer. It reads the source's current lengths, so no lock of the engine may be held. */
struct upload_queue uploader_queue(struct uploader *uploader);

/* A writer waits for eviction, which needs manifests. For a while, they follow each other closely. */
void uploader_press(struct uploader *uploader);
/* Replaces these two of uploader_options, also for transfers that are waiting. */
void uploader_set_limits(struct uploader *uploader, uint64_t bandwidth, uint64_t disk_max);
/*
 * While SUSPENDED, the uploader begins no request and behaves as in an outage, but every wait for it
 * fails at once with -ERR_UPLOAD_OFF. Requests in flight end by themselves. Does not block.
 */
void uploader_suspend(struct uploader *uploader, bool suspended);
/* Explains and returns that error. STORE has the setting; nullptr: it is an option. */
int uploader_explain_suspended(const char *store, struct reterr *err);

#endif
