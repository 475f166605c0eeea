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

#include "base/reterr.h"
#include "base/thread/periodic.h"
#include "daemon/stop/stall.h"

struct backlog;
struct fs;
struct fs_cluster;
struct store;

enum final_goal {
	FINAL_GOAL_MEMBER, /* upload unless the bucket stalls */
	FINAL_GOAL_STOP,   /* the same, and record the stop in the bucket */
	FINAL_GOAL_OUTLAST, /* the same, but wait through an outage: stop_timeout or claim was given */
};

struct final_upload {
	enum final_goal goal; /* set only while it is not armed */
	bool releases;        /* so the bucket is needed even without a backlog */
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
 * Commits, and returns when all is uploaded or the upload is abandoned. IS_STRANDED, which may be nullptr,
 * tells that no more data will reach a majority.
 */
void final_upload_run(struct final_upload *upload, bool (*is_stranded)(void *arg), void *arg);

/* What the bucket lacks of STORE, which has an uploader: bytes, or 1 for a root. Any thread. */
uint64_t final_upload_backlog(struct store *store);
/* Logs what has not been uploaded. RET is for lock_owner_closed(). */
void final_upload_report(const struct final_upload *upload, struct backlog *ret);

/*
 * final_checkpoint.c: the checkpoint of a daemon that stops with a bucket or as a cluster's leader. It is an ordinary one,
 * so it must run before commits stop waiting for uploads and followers. Being cancelled loses nothing.
 */

/* Call it from fs_options.ending. CLUSTER may be nullptr. Waits for a few seconds at most. */
void final_checkpoint(struct fs *fs, const struct final_upload *upload,
		      const struct fs_cluster *cluster);

/* final_release.c: the stop of a mount with `claim`, the option or the property. Both steps are bounded as the final upload is. */

/* Instead of final_upload_run(). RET_OBSTACLE says what forbids a release; its code is 0 otherwise. */
void final_release_upload(struct final_upload *upload, struct reterr *ret_obstacle);
/*
 * Once the engine is closed: releases the bucket, or says why not, in the log and in BACKLOG. Unless
 * the release is REQUIRED, as by the option, keeping the claim is no failure.
 */
void final_release(struct final_upload *upload, const struct reterr *obstacle, bool required,
		   struct backlog *backlog);

#endif
