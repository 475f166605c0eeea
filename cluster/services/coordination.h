/* A running member's use of etcd. */
#ifndef PROTOFS_CLUSTER_SERVICES_COORDINATION_H
#define PROTOFS_CLUSTER_SERVICES_COORDINATION_H

#include "cluster/runtime/running.h"

/* The body of the thread. ARG is the cluster. */
void *coordination_run(void *arg);
/* Under LOCK: fills the fields of RET that concern the coordinator. */
void coordination_describe(const struct cluster *cluster, struct cluster_status *ret);
/* Under LOCK, released while it waits: with neither a leader nor etcd, runs one election. */
void coordination_bypass(struct cluster *cluster);

#endif
