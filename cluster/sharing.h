/* What a member needs for the setting writers=any (docs/internals/writers.md). Thread-safe. */
#ifndef PROTOFS_CLUSTER_SHARING_H
#define PROTOFS_CLUSTER_SHARING_H

#include "cluster/cluster.h"

/* ---- Read leases ----------------------------------------------------------------------------- */

/*
 * Whether this member needs a lease to read. If so, it requests leases as a follower. As a new
 * leader, its barrier waits for those of its predecessors. Any leader grants leases on request.
 */
void cluster_use_read_leases(struct cluster *cluster, bool enabled);
/* Whether the store has every acknowledged change. Also true if leases are not in use. */
bool cluster_has_read_lease(struct cluster *cluster);
/* Waits for that. -ETIMEDOUT; -EINTR: CALLER is gone; -ECANCELED: the barrier was stopped. */
MUST_CHECK int cluster_await_read_lease(struct cluster *cluster, const struct remote_caller *caller,
					uint64_t wait_ms);
/* Counts the messages that have changed a follower's store. Each counts before it is acknowledged. */
uint64_t cluster_arrivals(struct cluster *cluster);

#endif
