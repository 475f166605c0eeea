/* The clock thread. Private to this module. */
#ifndef PROTOFS_CLUSTER_CLOCK_H
#define PROTOFS_CLUSTER_CLOCK_H

#include "cluster/runtime/running.h"

/* Before the threads start. A sole voter is elected before this returns. */
void cluster_clock_first_tick(struct cluster *cluster);
/* The body of the thread. ARG is the cluster. */
void *cluster_clock_run(void *arg);

#endif
