/*
 * Busy waiting for the next request. Lock-free.
 *
 * Waking a thread on another CPU takes longer than serving most requests. So during a burst one
 * worker spins for the next request. On a busy machine that steals the CPU, perhaps from the caller.
 * Spinning therefore pauses if the worker was preempted, or if several times in a row the request
 * came just after the worker went to sleep. That also happens now and then on an idle machine, so the
 * first pause is short. It doubles each time that spinning fails again soon after it has resumed.
 */
#ifndef PROTOFS_FS_FUSE_SPIN_H
#define PROTOFS_FS_FUSE_SPIN_H

#include <stdatomic.h>
#include <stdint.h>

#include "base/clock.h"

constexpr int SPIN_PAUSE_MIN_NS = 10000000;
constexpr int SPIN_PAUSE_MAX_NS = SECOND_NS;

struct spin {
	int64_t limit_ns;     /* of one spin; immutable */
	atomic_bool active;   /* a worker is spinning */
	atomic_bool in_burst; /* the last request came soon after the one before was answered */
	atomic_uint misses;   /* consecutive spins that timed out just before a request came */
	atomic_int_least64_t paused_until_ns;
	atomic_int_least64_t pause_ns; /* the length of the last pause */
};

/* One worker's wait for a request. */
struct spin_wait {
	int64_t began_ns;
	int64_t slept_ns; /* when the blocking read began */
	bool missed;      /* the worker spun, and timed out */
};

/* Call before a blocking read of FD. Spins until FD is readable, if that is likely to pay. */
struct spin_wait spin_begin(struct spin *spin, int fd);
/* Call when that read has returned. */
void spin_end(struct spin *spin, const struct spin_wait *wait);
/* Spinning has failed at NS, on the monotonic clock. Does nothing during a pause. */
void spin_pause(struct spin *spin, int64_t ns);

#endif
