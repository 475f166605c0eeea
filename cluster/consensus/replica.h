/*
 * What members do with their stores for each other: they tell what they have, read what another one lacks, and take what it sends.
 * The core (core.h) says what is due. Nothing here waits for a connection.
 *
 * Threads: the methods of the sink are called here, so one thread at a time may be in a function that takes a SINK.
 */
#ifndef PROTOFS_CLUSTER_CONSENSUS_REPLICA_H
#define PROTOFS_CLUSTER_CONSENSUS_REPLICA_H

#include <protofs/segment_sink.h>
#include <protofs/segment_source.h>

#include "base/attr.h"
#include "base/buf.h"
#include "base/reterr.h"
#include "cluster/consensus/core.h"
#include "cluster/consensus/message.h"

/* Sends MESSAGE, with TAIL behind it. */
typedef int copies_send_fn(void *arg, const struct message *message, struct slice tail,
			   struct reterr *err);

/* The answer to LEAD: everything that is here, after it was made durable. */
MUST_CHECK int copies_tell(struct segment_source *source, struct segment_sink *sink,
			   const struct message *head, copies_send_fn *send, void *arg,
			   struct reterr *err);

/*
 * Reads SIZE bytes of message.segment from message.segment.length on into TAIL; fewer if there are no more. Nothing if the segment
 * was removed.
 */
MUST_CHECK int copies_read(struct segment_source *source, const struct message *message,
			   size_t size, struct buf *tail, struct reterr *err);
/* Reads the roots from FROM on, and without TO, into TAIL. Those that are not kept any more are left out. */
MUST_CHECK int copies_read_roots(struct segment_source *source, uint64_t from, uint64_t to,
				 struct buf *tail, struct reterr *err);

/*
 * Takes BYTES, ROOTS, CUT or GONE. What is here already is left out. -ESTALE the segment is shorter here, or a root before these
 * is missing; -EBADMSG.
 */
MUST_CHECK int copies_take(struct segment_source *source, struct segment_sink *sink,
			   const struct message *message, struct reterr *err);

#endif
