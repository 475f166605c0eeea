/* The connections between members. cluster.h declares what other modules use of them. */
#ifndef PROTOFS_CLUSTER_PEERS_PEERS_H
#define PROTOFS_CLUSTER_PEERS_PEERS_H

#include "cluster/runtime/running.h"

/* frames.c: consensus messages over links. */

[[nodiscard]] int frame_send(struct link *link, const struct message *message, struct slice tail,
			     struct reterr *err);
/* BYTES keeps the payload. As link_ops.receive. */
[[nodiscard]] int frame_receive(struct link *link, unsigned timeout_ms, struct buf *bytes,
				struct message *ret, struct reterr *err);
/* Exchanges HELLO. FIRST is the peer's, or nullptr on the side that sends first. -EPROTO. */
[[nodiscard]] int frame_hello(struct cluster *cluster, struct link *link,
			      const struct message *first, struct reterr *err);

/* machines.c: both functions fail with -EPROTO if a clone has replaced either end of LINK. */

/* Opens a connection: frame_hello(), then an exchange of machine tables. */
[[nodiscard]] int machines_handshake(struct cluster *cluster, struct link *link,
				     const struct message *first, struct reterr *err);
/* Merges the peer's encoded TABLE, durably. */
[[nodiscard]] int machines_record(struct cluster *cluster, const struct link *link,
				  struct slice table, struct reterr *err);

/* roster.c: refuses removed members. */

/* Whether MESSAGE comes from a removed member. The caller then closes LINK. */
bool roster_refuses(struct cluster *cluster, struct link *link, const struct message *message);

/* forward_client.c: the follower's side of forwarded requests. */

/* Under LOCK, with no request in progress: closes the pool and releases the root lock. */
void forward_close(struct cluster *cluster);

/* forward_server.c: the leader's side of forwarded requests. */

/* Answers the request in BYTES, which was the first frame on LINK, and those that follow it. */
void serve_requests(struct cluster *cluster, struct link *link, struct buf *bytes);
/* Runs the call in PAYLOAD, the only frame that LINK brings. */
void serve_call(struct cluster *cluster, struct link *link, struct slice payload);

/* peer_read.c: implements cluster_peer_reader() and cluster_peer_cache(), and answers their requests. */

void peer_read_init(struct cluster *cluster);
/* No read may be running. */
void peer_read_done(struct cluster *cluster);
/* Answers the MESSAGE_READ or FRAME_FETCH that arrived on LINK. After an error, close LINK. */
[[nodiscard]] int peer_read_serve(struct cluster *cluster, struct link *link,
				  const struct message *read, struct reterr *err);

/* peer_client.c: the threads of outgoing connections. */

[[nodiscard]] int peer_clients_start(struct cluster *cluster);
void peer_clients_stop(struct cluster *cluster);
/* Under LOCK: tells the core of long frames that are under way. */
void peer_clients_poll(struct cluster *cluster);

/* peer_server.c: the threads of incoming connections. */

[[nodiscard]] int peer_servers_start(struct cluster *cluster);
void peer_servers_stop(struct cluster *cluster);

#endif
