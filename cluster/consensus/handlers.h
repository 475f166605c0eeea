/*
 * Both ends of a connection between two members, without the connection: what is sent because of a step of the core, and what
 * becomes of a message that has come. The threads of the cluster and the simulator share it.
 *
 * Lock order: the store's lock, then the core's. TALK_ functions take the core's lock themselves, never across I/O but that of
 * the member's own state (core.save). Their caller sees to it that the store stays open, and that one thread at a time takes for SINK.
 */
#ifndef PROTOFS_CLUSTER_CONSENSUS_HANDLERS_H
#define PROTOFS_CLUSTER_CONSENSUS_HANDLERS_H

#include <protofs/segment_sink.h>
#include <protofs/segment_source.h>
#include <pthread.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "cluster/consensus/core.h"
#include "cluster/consensus/replica.h"

struct talk {
	struct core *core;
	pthread_mutex_t *lock; /* of the core */
	uint32_t peer;
	uint64_t connection; /* of the end that answers: its number, of which there is no second one */
	copies_send_fn *send;
	void *send_arg;
};

/* ---- Who is a candidate or the writer -------------------------------------------------------- */

/*
 * Does STEP: CORE_SEND, CORE_BYTES or CORE_ROOTS. SOURCE is NULL while the store is closed. TAIL is room for CORE_PIECE_MAX bytes,
 * which is worth keeping for the next step: fresh memory costs more than sending it.
 */
MUST_CHECK int talk_step(struct talk *talk, struct segment_source *source,
			 const struct core_step *step, struct buf *tail, struct reterr *err);
/* An answer has come. After an error, the connection is of no use any more. */
MUST_CHECK int talk_answered(struct talk *talk, struct segment_source *source,
			     struct segment_sink *sink, const struct message *message,
			     uint64_t now_ms, struct reterr *err);

/* ---- Who answers ----------------------------------------------------------------------------- */

/*
 * Answers MESSAGE. If RET_MARK is not 0 then, everything that came up to now is to be made durable, and talk_mark() is to be called
 * with it; later ones include earlier ones. -ESTALE: the other end is not the writer any more, and knows.
 */
MUST_CHECK int talk_answer(struct talk *talk, struct segment_source *source,
			   struct segment_sink *sink, const struct message *message,
			   uint64_t now_ms, uint64_t *ret_mark, struct reterr *err);
/* Flushes, and says so. May run while talk_answer() does. */
MUST_CHECK int talk_mark(struct talk *talk, struct segment_sink *sink, uint64_t mark,
			 uint64_t now_ms, struct reterr *err);

#endif
