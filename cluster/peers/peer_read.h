/* Implements cluster_peer_reader() and cluster_peer_cache(), and answers their requests. */
#ifndef PROTOFS_CLUSTER_PEERS_PEER_READ_H
#define PROTOFS_CLUSTER_PEERS_PEER_READ_H

#include "cluster/runtime/running.h"

void peer_read_init(struct cluster *cluster);
/* No read may be running. */
void peer_read_done(struct cluster *cluster);
/* Answers the MESSAGE_READ or FRAME_FETCH that arrived on LINK. After an error, close LINK. */
MUST_CHECK int peer_read_serve(struct cluster *cluster, struct link *link,
			       const struct message *read, struct reterr *err);

#endif
