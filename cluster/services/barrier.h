/* Implements cluster_barrier(). */
#ifndef PROTOFS_CLUSTER_SERVICES_BARRIER_H
#define PROTOFS_CLUSTER_SERVICES_BARRIER_H

#include "cluster/runtime/running.h"

/* As the offset of a SYNC of all segments: also commits a point, whatever the durability level. */
enum { REQUEST_SYNC_POINT = 1 };

void barrier_init(struct cluster *cluster);

#endif
