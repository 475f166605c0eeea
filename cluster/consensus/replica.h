/*
 * The store operations behind replication: list the inventory, read data for a peer, and apply data
 * from a peer. The core (core.h) decides when.
 *
 * The caller serializes the functions that take a SINK.
 */
#ifndef PROTOFS_CLUSTER_CONSENSUS_REPLICA_H
#define PROTOFS_CLUSTER_CONSENSUS_REPLICA_H

#include <protofs/segment_sink.h>
#include <protofs/segment_source.h>

#include "base/buf.h"
#include "base/reterr.h"
#include "cluster/consensus/core.h"
#include "cluster/consensus/message.h"

/* Sends MESSAGE, followed by TAIL. */
typedef int replica_send_fn(void *arg, const struct message *message, struct slice tail,
			    struct reterr *err);

/* Replies to LEAD: flushes the store, then lists its roots and segments. */
[[nodiscard]] int replica_send_inventory(struct segment_source *source, struct segment_sink *sink,
					 const struct message *head, replica_send_fn *send,
					 void *arg, struct reterr *err);

/*
 * Reads up to SIZE bytes of message.segment, from offset message.segment.length, into TAIL. A
 * deleted segment yields none.
 */
[[nodiscard]] int replica_read(struct segment_source *source, const struct message *message,
			       size_t size, struct buf *tail, struct reterr *err);
/* Reads the roots [FROM, TO) into TAIL, skipping pruned ones. */
[[nodiscard]] int replica_read_roots(struct segment_source *source, uint64_t from, uint64_t to,
				     struct buf *tail, struct reterr *err);

/*
 * Applies TRUNCATE, PRUNE, DELETE or a message with data, skipping data that is already present. -ESTALE: it
 * would leave a gap; -EBADMSG.
 */
[[nodiscard]] int replica_apply(struct segment_source *source, struct segment_sink *sink,
				const struct message *message, struct reterr *err);

#endif
