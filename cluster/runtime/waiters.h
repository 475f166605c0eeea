/* The threads that wait for a quorum. All functions require LOCK. */
#ifndef PROTOFS_CLUSTER_RUNTIME_WAITERS_H
#define PROTOFS_CLUSTER_RUNTIME_WAITERS_H

#include "base/sleeper.h"
#include "cluster/runtime/running.h"

struct waiter {
	const struct remote_length *lengths;
	size_t count, done; /* lengths in total, and committed so far */
	uint64_t root;
	uint32_t point; /* a recovery point to wait for instead, or 0 */
	uint64_t term;
	const struct remote_caller *caller;
	struct sleeper sleeper;
	bool awaits_readers; /* in this sleep, a quorum alone does not wake it */
	bool woken;          /* another thread has committed to waking it */
	struct waiter *next;
};

/* Whether this member leads, and its store is attached for that role. */
bool cluster_accepts_writes(const struct cluster *cluster);
bool waiter_is_committed(struct cluster *cluster, struct waiter *waiter);
/* Whether the data is committed, or the wait has failed. */
bool waiter_is_over(struct cluster *cluster, struct waiter *waiter);

void waiters_wake_finished(struct cluster *cluster);
/* The caller passes the result to sleepers_wake() after releasing LOCK. */
[[nodiscard]] struct sleeper *waiters_take_finished(struct cluster *cluster);
[[nodiscard]] struct sleeper *waiters_take_all(struct cluster *cluster);

#endif
