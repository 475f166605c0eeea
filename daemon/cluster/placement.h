/*
 * A member's thread for the commands of `protofs run`. On a follower it publishes which supervisors
 * wait. On the leader it renews their lease (process/run/run_lease.h), and hands over to a member that
 * would serve them better (process/run/run_table.h).
 */
#ifndef PROTOFS_DAEMON_CLUSTER_PLACEMENT_H
#define PROTOFS_DAEMON_CLUSTER_PLACEMENT_H

#include "base/lock.h"
#include "base/thread/periodic.h"
#include "process/run/run_lease.h"

struct cluster;
struct fs;
struct properties;

struct placement {
	struct cluster *cluster;
	uint32_t node;
	const char *mountpoint;
	struct mutex renewing; /* a leaf; serializes the renewals of LEASE */
	/* Private, initially zero: */
	struct fs *fs;
	struct properties *properties;
	bool leads;
	struct run_lease lease;               /* while it LEADS */
	uint64_t yield_after_ms;              /* outlasts a transfer that fails */
	uint64_t promise_ms, bridge_until_ms; /* under RENEWING */
	struct periodic *worker, *bridge;
};

/* For one role, before FS serves requests. Borrows FS and PROPERTIES. Fails as periodic_start(). */
[[nodiscard]] int placement_start(struct placement *placement, struct fs *fs,
				  struct properties *properties, bool leads);
/* Accepts nullptr, and a PLACEMENT that has not started. */
void placement_stop(struct placement *placement);

#endif
