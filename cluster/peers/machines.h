/* Both functions fail with -EPROTO if a clone has replaced either end of LINK. */
#ifndef PROTOFS_CLUSTER_PEERS_MACHINES_H
#define PROTOFS_CLUSTER_PEERS_MACHINES_H

#include "cluster/runtime/running.h"

/* Opens a connection: frame_hello(), then an exchange of machine tables. */
MUST_CHECK int machines_handshake(struct cluster *cluster, struct link *link,
				  const struct message *first, struct reterr *err);
/* Merges the peer's encoded TABLE, durably. */
MUST_CHECK int machines_record(struct cluster *cluster, const struct link *link, struct slice table,
			       struct reterr *err);

#endif
