/* Dispatches consensus messages to the core (core.h) and to the store (replica.h). */
#include "cluster/consensus/handlers.h"

#include <errno.h>

#include "cluster/consensus/lost.h"
#include "cluster/consensus/parts.h"
#include "cluster/consensus/promise.h"
#include "cluster/consensus/read_lease.h"

constexpr size_t TAIL_MAX = (size_t)CORE_CHUNK_MAX;

static int send_head(struct handler *handler, const struct message *message, struct reterr *err)
{
	return handler->send(handler->send_arg, message, (struct slice){}, err);
}

static int send_with_tail(struct handler *handler, const struct message *message,
			  const struct buf *tail, struct reterr *err)
{
	return handler->send(handler->send_arg, message, buf_slice(tail), err);
}

static void lock(const struct handler *handler)
{
	mutex_lock(handler->lock);
}

static void unlock(const struct handler *handler)
{
	mutex_unlock(handler->lock);
}

/* Returns R, the result of a write. The next inventory reports a full disk. */
static int note_full(struct handler *handler, int r)
{
	if (r == -ENOSPC || r == -EDQUOT) {
		lock(handler);
		handler->core->full = true;
		handler->core->synced = false;
		handler->core->reads.until_ms = 0; /* by rule 11, it may lose its state */
		unlock(handler);
	}
	return r;
}

/* Sends the commit record. The leader passes the COMMIT of its step, and a follower nullptr. */
static int send_commit(struct handler *handler, const struct message *step, struct reterr *err)
{
	CLEANUP(buf_done) struct buf tail = {.max = COMMIT_RECORD_SIZE_MAX};
	const struct message message = {.type = MESSAGE_COMMIT,
					.flags = step ? step->flags : 0,
					.time_ms = step ? step->time_ms : 0};

	lock(handler);
	struct commit_record record = handler->core->commit;
	if (step) {
		record.root = step->number;
		record.serial = handler->core->serial_flushed;
	}
	unlock(handler);
	int r = commit_record_write(&record, &tail);
	return r < 0 ? r : send_with_tail(handler, &message, &tail, err);
}

/* Reads the TAIL of the BYTES in MESSAGE, and sends what must precede it. */
static int prepare_bytes(struct handler *handler, struct segment_source *source,
			 const struct message *message, size_t size, struct buf *tail,
			 struct reterr *err)
{
	const int r = lost_announce(handler, source, &message->segment,
				    message->segment.length + size, err);

	return r < 0 ? r : replica_read(source, message, size, tail, err);
}

/* ---- Client side: a candidate or the leader -------------------------------------------------- */

static int send_in_sync(struct handler *handler, const struct message *message, struct reterr *err)
{
	CLEANUP(buf_done) struct buf tail = {.max = TAIL_MAX};

	lock(handler);
	const struct peer *peer = core_peer(handler->core, handler->peer);
	int r = peer ? cluster_config_write(&peer->round_config, &tail) : -ESTALE;
	unlock(handler);
	return r < 0 ? r : send_with_tail(handler, message, &tail, err);
}

int handler_step(struct handler *handler, struct segment_source *source,
		 const struct core_step *step, struct buf *tail, struct reterr *err)
{
	const struct message *message = &step->message;
	int r;

	buf_clear(tail);

	if (step->action == CORE_SEND && message->type == MESSAGE_IN_SYNC)
		return send_in_sync(handler, message, err);
	if (step->action == CORE_SEND && message->type == MESSAGE_COMMIT)
		return send_commit(handler, message, err);
	if (step->action == CORE_SEND)
		return send_head(handler, message, err);
	if (!source)
		return reterr_set(err, -ESTALE, "the store was closed");
	if (step->action == CORE_INHERITED)
		return parts_step_inherited(handler, source, step, err);
	if (step->action == CORE_BYTES)
		r = prepare_bytes(handler, source, message, step->size, tail, err);
	else
		r = replica_read_roots(source, message->from, message->to, tail, err);
	if (r == 0 && step->action == CORE_BYTES && tail->size < step->size) {
		/* The segment was just removed. An ACK must not count for bytes never sent. */
		lock(handler);
		core_restart_replication(handler->core, handler->peer);
		unlock(handler);
		return 0;
	}
	return r < 0 ? r : send_with_tail(handler, message, tail, err);
}

/* Stores data that was requested during leader catch-up. */
static int store_fetched(struct handler *handler, struct segment_source *source,
			 struct segment_sink *sink, const struct message *message, uint64_t now_ms,
			 struct reterr *err)
{
	bool bytes = message->type == MESSAGE_BYTES;
	struct source_root root;

	if (!sink)
		return reterr_set(err, -ESTALE, "the store was closed");
	/* If a newer leader has received our inventory meanwhile, the store must not change. */
	lock(handler);
	bool catching_up = core_is_catching_up(handler->core);
	unlock(handler);
	int r = catching_up ? note_full(handler, replica_apply(source, sink, message, err))
			    : -ESTALE;
	if (r == 0 && message->type == MESSAGE_LOST)
		return 0; /* the reply follows */
	source->ops->root(source, &root);
	lock(handler);
	core_set_time(handler->core, now_ms);
	if (r == 0 && (message->type == MESSAGE_PART || message->type == MESSAGE_INHERITED))
		parts_fetched(handler->core, handler->peer, source, message);
	else if (r == 0)
		core_fetched(handler->core, handler->peer, bytes ? &message->segment.uuid : nullptr,
			     bytes ? message->segment.length + message->tail.size : root.seq);
	else if (r != -ESTALE && core_is_catching_up(handler->core))
		core_resign(handler->core, CORE_CANNOT_STORE);
	unlock(handler);
	return r;
}

int handler_reply(struct handler *handler, struct segment_source *source, struct segment_sink *sink,
		  const struct message *message, uint64_t now_ms, struct reterr *err)
{
	if (message_has_data(message->type))
		return store_fetched(handler, source, sink, message, now_ms, err);
	lock(handler);
	int r = core_handle_reply(handler->core, handler->peer, message, now_ms);
	if (r == 0 && message->type == MESSAGE_ASK_LEASE)
		read_lease_take_request(handler->core, handler->peer, message);
	unlock(handler);
	return r;
}

/* ---- Server side ----------------------------------------------------------------------------- */

static int refuse(struct handler *handler, struct reterr *err)
{
	lock(handler);
	struct message message = {.type = MESSAGE_REFUSED, .term = handler->core->state.term};
	unlock(handler);
	int r = send_head(handler, &message, err);
	return r < 0 ? r : -ESTALE;
}

static int handle_lead(struct handler *handler, struct segment_source *source,
		       struct segment_sink *sink, const struct message *message, uint64_t now_ms,
		       struct reterr *err)
{
	struct message have = {.type = MESSAGE_INVENTORY, .term = message->term};

	lock(handler);
	int r = core_accept_leader(handler->core, handler->peer, message->term, handler->connection,
				   now_ms);
	if (r == 0) {
		promise_take_request(handler->core, message);
		have.time_ms = promise_give(handler->core, handler->connection);
	}
	have.config_term = handler->core->state.config.term;
	have.config_number = handler->core->state.config.number;
	have.flags = handler->core->full ? MESSAGE_FULL : 0;
	unlock(handler);
	if (r < 0)
		return refuse(handler, err);
	r = sink ? send_commit(handler, nullptr, err) : 0;
	if (r < 0)
		return r;
	have.flags |= handler->adopts ? MESSAGE_ADOPTS : 0;
	if (sink)
		return replica_send_inventory(source, sink, &have, handler->send, handler->send_arg,
					      err);
	have.flags = MESSAGE_LATER;
	return send_head(handler, &have, err);
}

static int handle_get(struct handler *handler, struct segment_source *source,
		      const struct message *message, struct reterr *err)
{
	CLEANUP(buf_done) struct buf tail = {.max = TAIL_MAX};
	bool bytes = message->type == MESSAGE_GET;
	struct message answer = {.type = bytes ? MESSAGE_BYTES : MESSAGE_ROOTS};
	int r = 0;

	if (message->to < message->from || message->to - message->from > TAIL_MAX)
		return -EBADMSG;
	if (!bytes) {
		/* An empty reply would end the catch-up, although later roots exist. */
		const uint64_t first = source->ops->root_first(source);
		r = first < message->to
			    ? replica_read_roots(source, message->from, message->to, &tail, err)
			    : replica_read_roots(source, first, first + 1, &tail, err);
	} else if (source->ops->find(source, &message->uuid, &answer.segment)) {
		answer.segment.length = message->from;
		r = prepare_bytes(handler, source, &answer, (size_t)(message->to - message->from),
				  &tail, err);
	} else {
		answer.segment =
			(struct source_segment){.uuid = message->uuid, .length = message->from};
	}
	return r < 0 ? r : send_with_tail(handler, &answer, &tail, err);
}

static int handle_get_part(struct handler *handler, struct segment_source *source,
			   struct message get, struct reterr *err)
{
	const int r = parts_answer(handler, source, &get, err);

	return r == 0 ? handle_get(handler, source, &get, err) : r < 0 ? r : 0;
}

static int handle_in_sync(struct handler *handler, struct segment_sink *sink,
			  const struct message *message, struct reterr *err)
{
	struct slice tail = message->tail;
	struct cluster_config config;

	int r = cluster_config_take(&tail, &config);
	if (r == 0)
		r = sink->ops->commit(sink, err);
	if (r < 0)
		return r;
	lock(handler);
	r = core_accept_config(handler->core, handler->connection, &config);
	unlock(handler);
	return r;
}

static int handle_commit(struct handler *handler, struct segment_sink *sink,
			 const struct message *message, struct reterr *err)
{
	const bool measures = message->flags & MESSAGE_HEARTBEAT && sink && sink->ops->room;
	const uint64_t room = measures ? sink->ops->room(sink) : 0;
	struct commit_record record;
	struct message request;

	int r = commit_record_read(message->tail, &record);
	if (r < 0)
		return r;
	lock(handler);
	if (core_is_led_by(handler->core, handler->connection))
		core_accept_commit(handler->core, &record);
	const struct message space = {.type = MESSAGE_SPACE,
				      .number = measures ? room : handler->core->space,
				      .time_ms = promise_give(handler->core, handler->connection)};
	const bool asks = read_lease_request(handler->core, &request);
	unlock(handler);
	if (!(message->flags & MESSAGE_HEARTBEAT))
		return 0;
	r = send_head(handler, &space, err); /* first, since its promise lengthens the lease */
	return r == 0 && asks ? send_head(handler, &request, err) : r;
}

static int handle_lease(struct handler *handler, const struct message *message)
{
	lock(handler);
	const int r = read_lease_take_grant(handler->core, message);
	unlock(handler);
	return r;
}

static int take(struct handler *handler, struct segment_source *source, struct segment_sink *sink,
		const struct message *message, struct reterr *err)
{
	switch (message->type) {
	case MESSAGE_GET:
	case MESSAGE_GET_ROOTS:
		return handle_get(handler, source, message, err);
	case MESSAGE_GET_PART:
		return handle_get_part(handler, source, *message, err);
	case MESSAGE_IN_SYNC:
		return handle_in_sync(handler, sink, message, err);
	case MESSAGE_FLUSH:
		return 0;
	default:
		return replica_apply(source, sink, message, err);
	}
}

int handler_request(struct handler *handler, struct segment_source *source,
		    struct segment_sink *sink, const struct message *message, uint64_t now_ms,
		    uint64_t *ret_barrier, struct reterr *err)
{
	struct message answer = {.type = MESSAGE_ACK};

	*ret_barrier = 0;
	if (message->type == MESSAGE_VOTE) {
		lock(handler);
		core_vote(handler->core, handler->peer, message, now_ms, &answer);
		answer.time_ms = promise_disclose(handler->core);
		unlock(handler);
		return send_head(handler, &answer, err);
	}
	if (message->type == MESSAGE_LEAD)
		return handle_lead(handler, source, sink, message, now_ms, err);
	lock(handler);
	bool follows = core_follows(handler->core, handler->connection, now_ms);
	if (follows)
		promise_take_request(handler->core, message);
	answer.time_ms = promise_give(handler->core, handler->connection);
	if (follows && message->type == MESSAGE_TIMEOUT_NOW)
		core_timeout_now(handler->core);
	if (follows && message->type == MESSAGE_DIVERGED)
		handler->core->commit.diverged = true;
	const bool diverged = handler->core->commit.diverged;
	unlock(handler);
	if (!follows)
		return refuse(handler, err);
	if (message->type == MESSAGE_TIMEOUT_NOW)
		return 0;
	if (message->type == MESSAGE_PING || message->type == MESSAGE_DIVERGED)
		return send_head(handler, &answer, err);
	if (message->type == MESSAGE_COMMIT)
		return handle_commit(handler, sink, message, err);
	if (message->type == MESSAGE_LEASE)
		return handle_lease(handler, message);
	if (diverged && message->type != MESSAGE_GET && message->type != MESSAGE_GET_ROOTS)
		return refuse(handler, err); /* the leader has not heard of it yet */
	if (!sink)
		return reterr_set(err, -ESTALE, "the store was closed");
	int r = take(handler, source, sink, message, err);
	if (r == 0 && message->type != MESSAGE_TRUNCATE)
		*ret_barrier = message->number;
	return note_full(handler, r);
}

int handler_flush(struct handler *handler, struct segment_sink *sink, uint64_t barrier,
		  struct reterr *err)
{
	struct message done = {.type = MESSAGE_ACK, .number = barrier};

	int r = sink->ops->commit(sink, err);
	if (r < 0)
		return note_full(handler, r);
	/* Rule 3: check the term after the flush, so that a newer leader sees all that we ACK. */
	lock(handler);
	bool follows = core_is_led_by(handler->core, handler->connection);
	done.time_ms = promise_give(handler->core, handler->connection);
	unlock(handler);
	return follows ? send_head(handler, &done, err) : refuse(handler, err);
}

int handler_keep_alive(struct handler *handler, bool occupied, uint64_t sent_ms, uint64_t now_ms,
		       struct reterr *err)
{
	const uint64_t lately_ms = 2 * (uint64_t)CORE_PING_MS;
	struct message alive = {.type = MESSAGE_ACK};
	struct core *core = handler->core;

	lock(handler);
	bool hears = occupied ? core_follows(core, handler->connection, now_ms)
			      : core_is_led_by(core, handler->connection) &&
					now_ms < core->heard_ms + lately_ms;
	alive.time_ms = hears ? promise_give(core, handler->connection) : 0;
	unlock(handler);
	return hears && now_ms >= sent_ms + lately_ms ? send_head(handler, &alive, err) : 0;
}
