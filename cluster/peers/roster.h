/* Refuses removed members. */
#ifndef PROTOFS_CLUSTER_PEERS_ROSTER_H
#define PROTOFS_CLUSTER_PEERS_ROSTER_H

#include "cluster/runtime/running.h"

/* Whether MESSAGE comes from a removed member. The caller then closes LINK. */
bool roster_refuses(struct cluster *cluster, struct link *link, const struct message *message);

#endif
