/*
 * Failover between two voters: rules P1 to P5 of docs/internals/coordination.md. The configuration
 * pairs them by naming the lease of each, and the one whose lease outlives the other's may go on
 * alone. All functions require a lease that is HELD, except the first three.
 */
#ifndef PROTOFS_CLUSTER_COORDINATOR_PAIR_H
#define PROTOFS_CLUSTER_COORDINATOR_PAIR_H

#include "cluster/consensus/core.h"
#include "cluster/coordinator/etcd.h"
#include "cluster/coordinator/lease.h"

/* What the leader knows of its partner. */
struct pair {
	uint64_t acked;       /* its last flush barrier */
	uint64_t progress_ms; /* when it last acknowledged one, or had nothing to acknowledge */
	uint64_t live_ms;     /* when it was last heard */
	bool stalled;         /* it is unreachable, full or too slow, so that fsync waits */
};

/* Updates PAIR. A leader that may have been replaced resigns. */
void pair_watch(struct pair *pair, struct core *core, const struct lease *lease);
/* Until when LEASE keeps the partner from going on alone, or 0. */
uint64_t pair_holds_until(const struct core *core, const struct lease *lease);
/* Whether this member may go on alone once its partner's lease has ended. */
bool pair_is_armed(const struct core *core, const struct lease *lease);
/* Whether it may do so now. The read of SNAPSHOT began while ASKED was the partner's lease. */
bool pair_has_survived(const struct core *core, const struct lease *lease, uint64_t asked,
		       const struct etcd_snapshot *snapshot);
/* Leader: pairs the leases of SNAPSHOT, or unpairs them for a proposal. Fails as core_pair(). */
[[nodiscard]] int pair_update(struct core *core, const struct lease *lease,
			      const struct etcd_snapshot *snapshot);
/* Leader: installs the proposal. Fails as core_approve(). */
[[nodiscard]] int pair_approve(struct core *core, const struct lease *lease,
			       const struct etcd_snapshot *snapshot);

#endif
