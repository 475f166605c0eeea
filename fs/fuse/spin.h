/*
 * Busy waiting for the next request. Lock-free.
 *
 * Waking a thread on another CPU takes longer than serving most requests. So during a burst one
 * worker spins for the next request. On a busy machine that steals the CPU, perhaps from the caller.
 * Spinning therefore pauses for a second if the worker was preempted, or if several times in a row
 * the request came just after the worker went to sleep.
 */
#ifndef PROTOFS_FS_FUSE_SPIN_H
#define PROTOFS_FS_FUSE_SPIN_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct spin {
	int64_t limit_ns;     /* of one spin; immutable */
	atomic_bool active;   /* a worker is spinning */
	atomic_bool in_burst; /* the last request came soon after the one before was answered */
	atomic_uint misses;   /* consecutive spins that timed out just before a request came */
	atomic_int_least64_t paused_until_ns;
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

#endif
