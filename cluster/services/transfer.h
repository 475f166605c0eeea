/* Automatic leadership transfer; the rest is in cluster.h. */
#ifndef PROTOFS_CLUSTER_SERVICES_TRANSFER_H
#define PROTOFS_CLUSTER_SERVICES_TRANSFER_H

#include "cluster/runtime/running.h"

/* Under LOCK: begins a leadership transfer if the leader's disk is full. */
void transfer_if_full(struct cluster *cluster);

#endif
