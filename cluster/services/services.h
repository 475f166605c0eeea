/* The services of a running member. cluster.h declares what other modules use of them. */
#ifndef PROTOFS_CLUSTER_SERVICES_SERVICES_H
#define PROTOFS_CLUSTER_SERVICES_SERVICES_H

#include "cluster/runtime/running.h"

/* recorder.c: keeps the commit record and the election timeout on disk. */

/* Before the threads start. -ESTALE: the store was restored from a copy. */
[[nodiscard]] int recorder_load(struct cluster *cluster, struct reterr *err);
/* The body of the thread. ARG is the cluster. */
void *recorder_run(void *arg);
/* Without LOCK. Writes the commit record if it has changed, and reports a failure. */
void recorder_save(struct cluster *cluster, bool flush);
/* As cluster_await_root(), but under LOCK, which it releases. Returns the newest visible root. */
uint64_t recorder_await_root(struct cluster *cluster);

/* barrier.c: implements cluster_barrier(). */

void barrier_init(struct cluster *cluster);

/* coordination.c: a running member's use of etcd. */

/* The body of the thread. ARG is the cluster. */
void *coordination_run(void *arg);
/* Under LOCK: fills the fields of RET that concern the coordinator. */
void coordination_describe(const struct cluster *cluster, struct cluster_status *ret);
/* Under LOCK, released while it waits: with neither a leader nor etcd, runs one election. */
void coordination_bypass(struct cluster *cluster);

/* members.c: what other services need of the membership. */

/* Under LOCK. 0 on the leader; -ERR_NOT_LEADER, and ERR names the leader; -EAGAIN: there is none. */
[[nodiscard]] int cluster_check_leader(struct cluster *cluster, struct reterr *err);

/* transfer.c: automatic leadership transfer. */

/* Under LOCK: begins a leadership transfer if the leader's disk is full. */
void transfer_if_full(struct cluster *cluster);

/* disk_watchdog.c: detects a hung disk on the leader. */

/* The body of the thread. ARG is the cluster. */
void *watchdog_run(void *arg);
/* Under LOCK: makes a leader with a hung disk step down. */
void watchdog_check(struct cluster *cluster);

/* notices.c: turns the core's findings into background errors. */

/* Under LOCK: reports what the core has noticed. */
void notices_report(struct cluster *cluster);

/* fence.c: the durable record that the cluster has lost its bucket. */

/* Before the threads start. */
[[nodiscard]] int fence_load(struct cluster *cluster, struct reterr *err);
/* As cluster_set_fenced(), but under LOCK. */
void fence_set(struct cluster *cluster, const char *reason);

/* holds.c: the removed files that followers have open. */

/* Under LOCK: serves a REQUEST_HOLDS of NODE. -EBADMSG; -ENOMEM. */
[[nodiscard]] int holds_take(struct cluster *cluster, uint32_t node, const struct request *request,
			     uint64_t *ret_round);

/* root_lock.c: the cluster-wide root lock, which is a queue on the leader. */

/* Under LOCK, which is released while waiting. -EAGAIN after WAIT_MS. */
[[nodiscard]] int root_lock_take(struct cluster *cluster, struct locker *locker, uint64_t wait_ms);
/* Under LOCK. No effect if LOCKER does not have it. */
void root_lock_release(struct cluster *cluster, const struct locker *locker);

/* updates.c */

/* Under LOCK, which it releases: runs an update of NODE for the leader of TERM. -ERR_NOT_LEADER. */
[[nodiscard]] int updates_serve(struct cluster *cluster, uint32_t node, uint64_t term,
				struct slice bytes, struct update_reply *ret);

#endif
