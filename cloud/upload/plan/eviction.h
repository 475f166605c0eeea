/*
 * The eviction scheduler of every role: when to run a pass, on which parts, and what to report.
 *
 *    IDLE   no eviction is known to be needed
 *    LIST   list the source's parts, from AFTER_MS on
 *    EVICT  evict those in PARTS that the remote still has; then LIST again, or IDLE
 *
 * An owner's pass uploads what the remote has lost, so its planner runs the two steps between
 * manifests. A member may have no uploader, and runs them in a thread (cloud/evictor.h).
 */
#ifndef PROTOFS_CLOUD_UPLOAD_PLAN_EVICTION_H
#define PROTOFS_CLOUD_UPLOAD_PLAN_EVICTION_H

#include <stddef.h>
#include <stdint.h>

#include <protofs/segment_source.h>

#include "cloud/upload/evict_pass.h"
#include "cloud/upload/plan/table.h"
#include "cloud/upload/pressure.h"

constexpr int UPLOAD_PARTS_MAX = 1024;

enum upload_eviction_state { EVICTION_IDLE, EVICTION_LIST, EVICTION_EVICT };

struct upload_eviction {
	uint64_t disk_max; /* 0: no limit; always IDLE. UPLOAD_DISK_MAX_AUTO: never IDLE again */
	struct evict_pass pass; /* the caller sets its inputs, except the threshold */
	enum upload_eviction_state state;
	bool shared; /* with a cache, whose demand grows without writes; never IDLE again */
	bool idle;   /* the owner's session has written nothing yet */
	bool again;  /* LIST follows EVICT */
	uint64_t listed_ms, pause_ms;
	uint64_t after_ms, soonest_ms; /* the next search; the same if a writer waits */
	uint64_t limit, used_before;   /* at this search, and after the previous one */
	int error;                     /* of the remote, since this search */
	bool uploading;      /* more will become evictable, so the excess is not reported */
	uint64_t retained;   /* evictable bytes that stay, because colder ones are being uploaded */
	unsigned reported;   /* a set of enum trouble */
	uint64_t trouble_ms; /* since when trouble has lasted without progress, or 0 */
	struct source_part parts[UPLOAD_PARTS_MAX];
	size_t part_count;
};

/* Schedules a search, after more was written or uploaded. */
void upload_eviction_wanted(struct upload_eviction *eviction);
/* A writer waits for room. */
void upload_eviction_hasten(struct upload_eviction *eviction);

/* The two steps. Only these do I/O, and the caller holds no lock for them. */
void upload_eviction_list(struct upload_eviction *eviction);
void upload_eviction_evict(struct upload_eviction *eviction);

/* Reduces PARTS to those that an owner's TABLE allows. A member passes nullptr. */
void upload_eviction_listed(struct upload_eviction *eviction, const struct upload_table *table,
			    bool unreachable, uint64_t now_ms);
/* The pass has ended. Returns true if there is new trouble, which RET describes. */
bool upload_eviction_done(struct upload_eviction *eviction, uint64_t now_ms, struct reterr *ret);
/* The listing or the eviction failed. */
void upload_eviction_failed(struct upload_eviction *eviction);

#endif
