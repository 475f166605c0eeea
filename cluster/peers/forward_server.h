/* The leader's side of forwarded requests. */
#ifndef PROTOFS_CLUSTER_PEERS_FORWARD_SERVER_H
#define PROTOFS_CLUSTER_PEERS_FORWARD_SERVER_H

#include "cluster/runtime/running.h"

/* Answers the request in BYTES, which was the first frame on LINK, and those that follow it. */
void serve_requests(struct cluster *cluster, struct link *link, struct buf *bytes);

#endif
