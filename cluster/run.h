/* Starts a member on any transport. Private to this module and its tests. */
#ifndef PROTOFS_CLUSTER_RUN_H
#define PROTOFS_CLUSTER_RUN_H

#include "cluster/cluster.h"
#include "cluster/runtime/net.h"

/* Takes ownership of NET, also on failure. */
[[nodiscard]] int cluster_run(const struct cluster_options *options,
			      const struct identity *identity, const struct net *net,
			      struct reterr *err, struct cluster **ret);

/* clock.c: the clock thread. */

/* Before the threads start. A sole voter is elected before this returns. */
void cluster_clock_first_tick(struct cluster *cluster);
/* The body of the thread. ARG is the cluster. */
void *cluster_clock_run(void *arg);

#endif
