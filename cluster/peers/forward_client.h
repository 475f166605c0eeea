/* The follower's side of forwarded requests; the rest is in cluster.h. */
#ifndef PROTOFS_CLUSTER_PEERS_FORWARD_CLIENT_H
#define PROTOFS_CLUSTER_PEERS_FORWARD_CLIENT_H

#include "cluster/runtime/running.h"

/* Under LOCK, with no request in progress: closes the pool and releases the root lock. */
void forward_close(struct cluster *cluster);

#endif
