/* How the threads of a member wait for each other, and wake each other. */
#ifndef PROTOFS_CLUSTER_RUNTIME_WAKE_H
#define PROTOFS_CLUSTER_RUNTIME_WAKE_H

#include "base/lock.h"
#include "cluster/runtime/running.h"

/* COND must come from cond_init_monotonic(). */
void wait_until(pthread_cond_t *cond, struct mutex *lock, uint64_t until_ms);
/* Any lock but CLOCK_LOCK may be held. */
void cluster_wake_clock(struct cluster *cluster);

/* The rest require LOCK. */

/* Wakes the peer clients that have work. */
void cluster_wake_clients(struct cluster *cluster);
void cluster_wake_all_clients(struct cluster *cluster);
/* After each event of the core: wakes the threads that it affects. */
void cluster_wake_threads(struct cluster *cluster);
/* The same, for the clock thread. Returns whether that thread has work too. */
bool cluster_wake_all_but_clock(struct cluster *cluster);

#endif
