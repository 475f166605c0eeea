/*
 * The server side of `protofs cluster`, on the peer port, with one request per connection. The
 * client (control_client.h) authenticates with a member's certificate or, to join or renew, with a
 * join token.
 */
#ifndef PROTOFS_CLUSTER_ADMIN_CONTROL_H
#define PROTOFS_CLUSTER_ADMIN_CONTROL_H

#include <stdint.h>

#include "base/slice.h"
#include "cluster/link.h"
#include "cluster/transport/identity.h"

struct cluster;
struct control_request;

/* Frame types below this belong to the consensus protocol. */
constexpr int CONTROL_TYPE_FIRST = 64;

/*
 * Serves the first frame of the accepted LINK; false if TYPE is unknown. Can block as long as
 * cluster_add(), so each link needs its own thread. The caller then frees LINK. IDENTITY is the
 * local member's.
 */
bool control_serve(struct cluster *cluster, const struct identity *identity, struct link *link,
		   uint8_t type, struct slice payload);

/* For services in other files: decodes a request that LINK's peer may make. */
[[nodiscard]] int control_authorize(struct cluster *cluster, const struct link *link, uint8_t type,
				    struct slice payload, struct control_request *ret,
				    struct reterr *err);
/* Sends PAYLOAD, or the error R. CLUSTER, which may be nullptr, names the leader for -ERR_NOT_LEADER. */
void control_reply(struct cluster *cluster, struct link *link, int r, const struct reterr *err,
		   struct buf *payload);

#endif
