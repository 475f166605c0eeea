/* Consensus messages over links. */
#ifndef PROTOFS_CLUSTER_PEERS_FRAMES_H
#define PROTOFS_CLUSTER_PEERS_FRAMES_H

#include "cluster/runtime/running.h"

MUST_CHECK int frame_send(struct link *link, const struct message *message, struct slice tail,
			  struct reterr *err);
/* BYTES keeps the payload. As link_ops.receive. */
MUST_CHECK int frame_receive(struct link *link, unsigned timeout_ms, struct buf *bytes,
			     struct message *ret, struct reterr *err);
/* Exchanges HELLO. FIRST is the peer's, or NULL on the side that sends first. -EPROTO. */
MUST_CHECK int frame_hello(struct cluster *cluster, struct link *link, const struct message *first,
			   struct reterr *err);

#endif
