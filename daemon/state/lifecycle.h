/*
 * The daemon's state machine. A mount can outlive its engine: the engine is reopened when a
 * cluster member changes its role, when a leader's disk fails, and when a full disk gains space.
 *
 *            OPEN            NO_METADATA           READY
 *   CLOSED -------> OPENING -------------> LOADING -------> SERVING
 *     ^              ^ | |                    |              ^  |
 *     |         OPEN | | +------- READY ------|--------------+  |
 *     |              | v REOPEN               | REOPEN          | REOPEN
 *     +----------- DRAINING <-----------------+-----------------+
 *         ENDED
 *                     STOP in any state, or ENDED in LOADING or SERVING ---> STOPPING
 *
 *   CLOSED    No engine serves. If there is a mount, its requests wait in the kernel.
 *   OPENING   The main thread reads the role (enum fs_role) and opens an engine for it.
 *   LOADING   Requests are served, but files fail with EIO: their metadata is on a remote that
 *             was unreachable. A thread retries. The engine stays open, so that open atoms and
 *             segments are not disturbed.
 *   SERVING   Requests are served.
 *   DRAINING  The engine's role is out of date. Requests in progress finish; the mount stays.
 *   STOPPING  Final. The daemon unmounts, uploads (final_upload.h) and closes the store.
 *
 * An event without an arrow is ignored. OPEN precedes the reading of the role, so ignoring
 * REOPEN in CLOSED loses no role change.
 */
#ifndef PROTOFS_DAEMON_STATE_LIFECYCLE_H
#define PROTOFS_DAEMON_STATE_LIFECYCLE_H

enum lifecycle_state {
	LIFECYCLE_CLOSED = 1,
	LIFECYCLE_OPENING,
	LIFECYCLE_LOADING,
	LIFECYCLE_SERVING,
	LIFECYCLE_DRAINING,
	LIFECYCLE_STOPPING,
};

enum lifecycle_event {
	ON_OPEN,        /* the main thread is about to open an engine */
	ON_NO_METADATA, /* the filesystem has an engine, but could not read its metadata */
	ON_READY,       /* the filesystem has an engine and its metadata */
	ON_REOPEN,      /* a role change, a leader's disk error, or space on a full disk */
	ON_ENDED,       /* fs_run() has returned */
	ON_STOP,        /* SIGTERM, SIGINT, SIGHUP or a fatal error */
};

/* The only transition function. Returns the new state. Any thread; async-signal-safe. */
enum lifecycle_state lifecycle_step(enum lifecycle_event event);
enum lifecycle_state lifecycle_state(void);

#endif
