/*
 * The threads of a mount.
 *
 * A few of them, the receivers, wait for requests and serve each one themselves. A receiver whose
 * operation may wait (for the disk, mostly) leaves that role first and goes on with its operation
 * as it is; if nobody would be left to receive, another thread takes the place. So what is fast
 * costs no handover, what is slow costs none either, and nothing that waits holds up others.
 *
 * At most WORKERS_THREADS_MAX operations wait at once, of large reads and writes 8 (and 8 reads from
 * the cloud); then requests stay
 * in the kernel until one is done.
 */
#ifndef PROTOFS_FS_FUSE_WORKER_POOL_H
#define PROTOFS_FS_FUSE_WORKER_POOL_H

#include <stdbool.h>
#include <stddef.h>

#include "base/attr.h"

/* More than the kernel's requests in the background (max_background), which may all wait. */
enum { WORKERS_THREADS_MAX = 320 };

struct workers;
struct fuse_session;

struct workers_options {
	unsigned receivers; /* at least 1 */
	unsigned spin_us;
	/* Called once in each run, by a thread of the crew, when the first request has been answered. */
	void (*ready)(void *arg);
	/* Called by the thread of workers_run each LOOK_MS after workers_poll(), until it returns false. */
	bool (*look)(void *arg);
	unsigned look_ms;
	/* Called after workers_stop(), in a thread of its own, while requests are still served. May notify the kernel. */
	void (*drain)(void *arg);
	/*
	 * Called once, by the thread of workers_run, when the end has come and operations are still
	 * under way: what they wait for beyond this machine must let them go. May be NULL.
	 */
	void (*ending)(void *arg);
	/* Called after that if the kernel does not take what it is told: the connection must end. */
	void (*stuck)(void *arg);
	void *arg;
};

MUST_CHECK int workers_new(const struct workers_options *options, struct workers **ret);
void workers_free(struct workers *workers); /* accepts NULL */

/*
 * Serves SESSION with threads of its own until it is unmounted, its device fails or workers_stop was
 * called; operations under way are finished. 0 or -errno.
 */
MUST_CHECK int workers_run(struct workers *workers, struct fuse_session *session);

/* Async-signal-safe. */
void workers_stop(struct workers *workers);

/* After workers_run: it can run again, and begins with the requests that were postponed. */
void workers_resume(struct workers *workers);
/* Whether this run ends, and the calling thread's request may be served twice. May wait for a second. */
bool workers_can_postpone(void);
/* That request is served anew in the next run, so it must get no answer now. -ENOMEM. */
MUST_CHECK int workers_postpone(void);

/* From now on LOOK is called. Never waits. */
void workers_poll(struct workers *workers);

/*
 * Around whatever tells the kernel something by itself. It may wait there for a directory or a page whose holder waits
 * for a request that is still to be received, so the receivers go after it. False: the end has come, nobody need be told.
 */
MUST_CHECK bool workers_notify(struct workers *workers);
void workers_notified(struct workers *workers);

/* The calling thread, if it is a receiver, is none until its operation returns. */
void workers_leave(void);

/* The raw request that the calling worker serves. NULL after workers_drop_buffers(). */
const void *workers_request(void);

/*
 * What the calling thread's request and scratch buffer hold is not needed any more: if that is much, it is
 * freed, and the thread does not count as one with a large request from here on.
 */
void workers_drop_buffers(void);

/*
 * The calling thread's buffer, of at least SIZE bytes, until its operation ends. NULL without
 * memory. What may wait for long, as for the cloud, asks for more than 64 KiB only after
 * workers_leave(), and then waits here while too many others have such a buffer.
 */
void *workers_scratch(size_t size);

#endif
