/* What writers at disk_max ask of the uploader. Any thread. */
#ifndef PROTOFS_CLOUD_UPLOAD_PRESSURE_H
#define PROTOFS_CLOUD_UPLOAD_PRESSURE_H

#include <stdint.h>

struct uploader;

/* As uploader_options.disk_max: the source has the limit, which changes even without writes. */
#define UPLOAD_DISK_MAX_AUTO UINT64_MAX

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
};

struct upload_pressure uploader_pressure(struct uploader *uploader);
/* A writer waits for eviction, which needs manifests. For a while, they follow each other closely. */
void uploader_press(struct uploader *uploader);
/* Replaces these two of uploader_options, also for transfers that are waiting. */
void uploader_set_limits(struct uploader *uploader, uint64_t bandwidth, uint64_t disk_max);

#endif
