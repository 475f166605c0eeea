/*
 * Decides which uploaded parts to evict from the local disk. Pure, and independent of the plan.
 *
 *    IDLE   no eviction is known to be needed
 *    LIST   list the source's parts, from AFTER_MS on
 *    EVICT  evict those in PARTS that the remote still has; then LIST again, or IDLE
 */
#ifndef PROTOFS_CLOUD_UPLOAD_EVICTION_H
#define PROTOFS_CLOUD_UPLOAD_EVICTION_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <protofs/segment_source.h>

#include "cloud/upload/pressure.h"
#include "cloud/upload/table.h"

enum {
	UPLOAD_PARTS_MAX = 1024,
	UPLOAD_EVICT_MS = 1000, /* between searches for candidates */
	UPLOAD_EVICT_SLOW_MS = 10000,
};

enum upload_eviction_state { EVICTION_IDLE, EVICTION_LIST, EVICTION_EVICT };

struct upload_eviction {
	uint64_t disk_max; /* 0: no limit; always IDLE. UPLOAD_DISK_MAX_AUTO: never IDLE again */
	enum upload_eviction_state state;
	bool again; /* LIST follows EVICT */
	uint64_t after_ms;
	bool slowly;    /* the remote lacks a part's blocks, or is unreachable */
	bool uploading; /* more will become evictable, so OVER is not reported */
	bool over;      /* above disk_max with nothing left to evict */
	bool over_reported;
	bool stuck; /* an eviction failed */
	bool stuck_reported;
	struct source_part parts[UPLOAD_PARTS_MAX];
	size_t part_count;
};

/* Schedules a search, after more was written or uploaded. */
void upload_eviction_wanted(struct upload_eviction *eviction);
/* The next search begins by AT_MS, unless the remote has failed. */
void upload_eviction_hasten(struct upload_eviction *eviction, uint64_t at_ms);
/* Reduces PARTS to those that may be evicted. */
void upload_eviction_listed(struct upload_eviction *eviction, const struct upload_table *table,
			    bool unreachable, uint64_t now_ms);
/* The eviction step is done. Returns true if its error has not been reported before. */
bool upload_eviction_done(struct upload_eviction *eviction, uint64_t now_ms);
/* The listing or the eviction failed. */
void upload_eviction_failed(struct upload_eviction *eviction);

#endif
