/*
 * The upload of the backlog at a clean stop.
 *
 *           the mount stops serving, for good          stall, stop_timeout, or a second signal
 *   UNUSED -----------------------------------> RUNNING --------------------------------------> ABANDONED
 *
 *   RUNNING    The bucket stays open for the last requests, the writeback and the upload. The store's
 *              lock file shows the progress, and commands that need the store wait.
 *   ABANDONED  All requests to the bucket are cancelled. The next mount uploads the rest.
 *
 * While the main thread closes the filesystem, a watchdog owns the state. The rest is for the main thread.
 */
#ifndef PROTOFS_DAEMON_STOP_FINAL_UPLOAD_H
#define PROTOFS_DAEMON_STOP_FINAL_UPLOAD_H

#include "base/periodic.h"
#include "base/reterr.h"
#include "daemon/stop/stall.h"

struct backlog;
struct store;

enum final_goal {
	FINAL_GOAL_MEMBER,  /* upload unless the bucket stalls */
	FINAL_GOAL_STOP,    /* the same, and record the stop in the bucket */
	FINAL_GOAL_OUTLAST, /* the same, but wait through an outage: stop_timeout was given */
	FINAL_GOAL_RELEASE, /* the same, even without a backlog */
};

struct final_upload {
	enum final_goal goal; /* set only while it is not armed */
	enum { FINAL_UPLOAD_UNUSED, FINAL_UPLOAD_RUNNING, FINAL_UPLOAD_ABANDONED } state;
	const char *path;
	struct store *store;
	uint64_t timeout_ms; /* 0: nothing is uploaded */
	uint64_t began_ms, shown_ms, logged_ms, retried_ms;
	uint64_t bandwidth;
	enum { LOCAL_DIRTY, LOCAL_WRITTEN_BACK, LOCAL_DURABLE } local; /* the mount's data */
	bool signalled;                                                /* at the last message */
	struct stall stall;
	struct periodic *watchdog;
	struct reterr failure; /* that it is waiting out */
	struct reterr why;     /* it has given up */
};

/* Brackets the serving of STORE's current engine. PATH and STORE are borrowed until the daemon ends. */
void final_upload_arm(struct final_upload *upload, const char *path, struct store *store,
		      uint64_t timeout_ms);
void final_upload_disarm(struct final_upload *upload, bool written_back);

/* Shows that BYTES are left, here or on the leader. False: the stop may not wait any longer. */
bool final_upload_goes_on(struct final_upload *upload, uint64_t bytes);

/*
 * Commits, and returns when all is uploaded or the upload is abandoned. IS_STRANDED, which may be NULL,
 * tells that no more data will reach a majority.
 */
void final_upload_run(struct final_upload *upload, bool (*is_stranded)(void *arg), void *arg);

/* What the bucket lacks of STORE, which has an uploader: bytes, or 1 for a root. Any thread. */
uint64_t final_upload_backlog(struct store *store);
/* Logs what has not been uploaded. RET is for lock_owner_closed(). */
void final_upload_report(const struct final_upload *upload, struct backlog *ret);

#endif
