/* The threads of outgoing connections. */
#ifndef PROTOFS_CLUSTER_PEERS_PEER_CLIENT_H
#define PROTOFS_CLUSTER_PEERS_PEER_CLIENT_H

#include "cluster/runtime/running.h"

MUST_CHECK int peer_clients_start(struct cluster *cluster);
void peer_clients_stop(struct cluster *cluster);
/* Under LOCK: tells the core of long frames that are under way. */
void peer_clients_poll(struct cluster *cluster);

#endif
