/* The threads of incoming connections. */
#ifndef PROTOFS_CLUSTER_PEERS_PEER_SERVER_H
#define PROTOFS_CLUSTER_PEERS_PEER_SERVER_H

#include "cluster/runtime/running.h"

MUST_CHECK int peer_servers_start(struct cluster *cluster);
void peer_servers_stop(struct cluster *cluster);

#endif
