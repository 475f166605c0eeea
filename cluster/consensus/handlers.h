/*
 * Message handlers for both ends of a peer connection, independent of the transport. The running
 * member and the simulator share them.
 *
 * Handlers take the core's lock, and hold it across no I/O but core.save. The caller keeps the
 * store open, and serializes writes to SINK with a lock that it takes first.
 */
#ifndef PROTOFS_CLUSTER_CONSENSUS_HANDLERS_H
#define PROTOFS_CLUSTER_CONSENSUS_HANDLERS_H

#include <protofs/segment_sink.h>
#include <protofs/segment_source.h>

#include "base/lock.h"
#include "base/reterr.h"
#include "cluster/consensus/core.h"
#include "cluster/consensus/replica.h"

struct handler {
	struct core *core;
	struct mutex *lock; /* of the core */
	uint32_t peer;
	uint64_t connection; /* server side: unique id of the connection */
	replica_send_fn *send;
	void *send_arg;
	bool adopts; /* this member evicts to the peer's cloud, and both know PART */
};

/* ---- Client side: a candidate or the leader -------------------------------------------------- */

/*
 * Performs a STEP that sends a message. SOURCE is nullptr while the store is closed.
 * TAIL holds CORE_CHUNK_MAX bytes; reuse it, because fresh memory costs more than the send.
 */
[[nodiscard]] int handler_step(struct handler *handler, struct segment_source *source,
			       const struct core_step *step, struct buf *tail, struct reterr *err);
/* Handles a reply. After an error, close the connection. */
[[nodiscard]] int handler_reply(struct handler *handler, struct segment_source *source,
				struct segment_sink *sink, const struct message *message,
				uint64_t now_ms, struct reterr *err);

/* ---- Server side ----------------------------------------------------------------------------- */

/*
 * Handles a request. Pass a nonzero RET_BARRIER to handler_flush(); a later barrier covers earlier
 * ones. -ESTALE: the sender is no longer the leader, and was sent REFUSED.
 */
[[nodiscard]] int handler_request(struct handler *handler, struct segment_source *source,
				  struct segment_sink *sink, const struct message *message,
				  uint64_t now_ms, uint64_t *ret_barrier, struct reterr *err);
/* Flushes SINK and acknowledges BARRIER. May run concurrently with handler_request(). */
[[nodiscard]] int handler_flush(struct handler *handler, struct segment_sink *sink,
				uint64_t barrier, struct reterr *err);
/*
 * Call it every CORE_PING_MS. Heartbeats queue up while the follower is OCCUPIED with a message: a
 * long one is arriving, or its disk is slow. That counts as hearing the leader. If the last reply,
 * at SENT_MS, is old, the leader is sent one.
 */
[[nodiscard]] int handler_keep_alive(struct handler *handler, bool occupied, uint64_t sent_ms,
				     uint64_t now_ms, struct reterr *err);

#endif
