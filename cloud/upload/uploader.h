/* The uploader's state, shared by its threads (uploader.c) and its callers (uploader_status.c). */
#ifndef PROTOFS_CLOUD_UPLOAD_UPLOADER_H
#define PROTOFS_CLOUD_UPLOAD_UPLOADER_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include "base/lock.h"
#include "cloud/backend/concurrency.h"
#include "cloud/cloud.h"
#include "cloud/upload/exec/exec.h"
#include "cloud/upload/gather.h"
#include "cloud/upload/indexer.h"
#include "cloud/upload/owner_check.h"
#include "cloud/upload/plan/plan.h"
#include "cloud/upload/usage.h"
#include "cloud/upload/window.h"

constexpr int UPLOADER_AHEAD = 2; /* threads that read what is sent next, while the others send */

struct uploader {
	struct remote_keeper keeper; /* must be first */

	/* Fixed. */
	struct upload_io io; /* each thread has a copy, with a buffer of its own */
	struct upload_gate reading, sending;
	struct concurrency concurrency;
	const struct clock *clock;
	void (*report)(void *arg, const struct reterr *event);
	void *report_arg;

	/* A change awaits the next scan, so further notifications can skip the lock. */
	atomic_bool changed;

	struct mutex lock;           /* guards the rest */
	pthread_cond_t work;         /* for idle transfer threads */
	pthread_cond_t throttle;     /* for those that wait for bandwidth */
	pthread_cond_t planner_work; /* for the planner */
	pthread_cond_t done;         /* for callers that wait for an upload */
	pthread_cond_t left;         /* the last such caller has returned */
	pthread_t threads[1 + CLOUD_TRANSFERS_MAX + UPLOADER_AHEAD];
	unsigned thread_count;  /* with the planner; constant once STOPPING is set */
	unsigned transfers_max; /* that SENDING admits */
	bool stopping;
	bool keeper_stopped;
	bool held;                  /* as in struct uploader_options */
	struct cloud_policy policy; /* the planner passes it to the plan */
	uint64_t disk_max;          /* likewise */
	_Atomic uint64_t bandwidth; /* also read without the lock */
	uint64_t pressed_until_ms;  /* see uploader_press() */
	uint64_t storage_changes;   /* counts the changes of POLICY.storage */
	bool fence_reported;
	unsigned waiting;       /* callers waiting on DONE */
	unsigned committing;    /* those of them that serve a commit of a client */
	uint64_t free_us;       /* when the rate limit allows the next transfer */
	uint64_t owed_until_ms; /* as FREE_US, for the transfers that have begun */
	uint64_t waived_ms;     /* offset of the clock that these two use */
	struct upload_gather gather;
	struct upload_window window;
	struct upload_plan plan;
	struct upload_census census;
	struct upload_usage usage;
	struct upload_indexer indexer;
	struct owner_check owner;
};

uint64_t uploader_now_ms(const struct uploader *uploader);
/* Waits on COND until AT_MS (UINT64_MAX: no limit). The lock is held. May wake spuriously. */
void uploader_wait(struct uploader *uploader, pthread_cond_t *cond, uint64_t at_ms);

/* uploader_status.c */
void uploader_keeper_init(struct uploader *uploader);

#endif
