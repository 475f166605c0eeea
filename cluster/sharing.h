/* What a member needs for the setting writers=any (docs/internals/writers.md). Thread-safe. */
#ifndef PROTOFS_CLUSTER_SHARING_H
#define PROTOFS_CLUSTER_SHARING_H

#include <protofs/request.h>

#include "cluster/cluster.h"

/* ---- Read leases ----------------------------------------------------------------------------- */

/*
 * Whether this member needs a lease to read. If so, it requests leases as a follower. As a new
 * leader, its barrier waits for those of its predecessors. Any leader grants leases on request.
 */
void cluster_use_read_leases(struct cluster *cluster, bool enabled);
/* Whether the store has every acknowledged change. Also true if leases are not in use. */
bool cluster_has_read_lease(struct cluster *cluster);
/* Until when changes wait for this member. 0 if leases are not in use. */
uint64_t cluster_read_lease_end(struct cluster *cluster);
/*
 * Follower: calls PREPARE, without locks, before it tells the leader what it has. With nullptr, it stops
 * that, and waits for the calls in progress.
 */
void cluster_prepare_acks(struct cluster *cluster, void (*prepare)(void *arg), void *arg);
/* Waits for a lease. -ETIMEDOUT; -EINTR: CALLER is gone; -ECANCELED: the barrier was stopped; -EIO: this member was removed. */
[[nodiscard]] int cluster_await_read_lease(struct cluster *cluster,
					   const struct remote_caller *caller, uint64_t wait_ms);
/* Counts the messages that have changed a follower's store. Each counts before it is acknowledged. */
uint64_t cluster_arrivals(struct cluster *cluster);
/* Leader: whether NODE was removed, or has been silent for 10 s. Others may then take its locks. */
bool cluster_is_silent(struct cluster *cluster, uint32_t node);

/* ---- Removed files that are still open ------------------------------------------------------- */

/* Leader: begins a round of reports, and returns its number. No other term has that number. */
uint64_t cluster_ask_for_holds(struct cluster *cluster);
/*
 * Follower: reports its COUNT open INODES for ROUND, or nothing if that is 0. RET_ROUND is the
 * leader's newest round, or 0. Fails as cluster_forward(), or -EFBIG beyond REQUEST_DATA_MAX.
 */
[[nodiscard]] int cluster_report_holds(struct cluster *cluster, uint64_t round,
				       const uint64_t *inodes, size_t count,
				       const struct remote_caller *caller, uint64_t *ret_round);
/*
 * Leader: ends the round, and removes the reported inodes from the *COUNT INODES. -EAGAIN: a member
 * has not reported, and has had a read lease in the last 10 s; -EROFS: this member no longer leads.
 */
[[nodiscard]] int cluster_omit_held(struct cluster *cluster, uint64_t *inodes, size_t *count);

/* ---- Updates --------------------------------------------------------------------------------- */

/* Leader: passes updates to SERVE. With nullptr, it stops that, and waits for those in progress. */
void cluster_serve_updates(struct cluster *cluster, update_serve_fn *serve, void *arg);
/* This member's mount sends updates from now on. Only cluster_status() shows that. */
void cluster_note_sender(struct cluster *cluster);
/*
 * Sends the encoded update BYTES once to the leader, which may be this member. After any error its
 * outcome is unknown, and no reply to this attempt is ever delivered.
 */
[[nodiscard]] int cluster_send_update(struct cluster *cluster, struct slice bytes,
				      const struct remote_caller *caller, struct update_reply *ret);

#endif
