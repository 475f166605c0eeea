/* Implements cluster_barrier(). */
#ifndef PROTOFS_CLUSTER_SERVICES_BARRIER_H
#define PROTOFS_CLUSTER_SERVICES_BARRIER_H

#include "cluster/runtime/running.h"

void barrier_init(struct cluster *cluster);

#endif
