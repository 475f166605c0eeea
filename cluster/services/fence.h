/* The durable record that the cluster has lost its bucket. */
#ifndef PROTOFS_CLUSTER_SERVICES_FENCE_H
#define PROTOFS_CLUSTER_SERVICES_FENCE_H

#include "cluster/runtime/running.h"

/* Before the threads start. */
MUST_CHECK int fence_load(struct cluster *cluster, struct reterr *err);
/* As cluster_set_fenced(), but under LOCK. */
void fence_set(struct cluster *cluster, const char *reason);

#endif
