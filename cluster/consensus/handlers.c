/* Dispatches consensus messages to the core (core.h) and to the store (replica.h). */
#include "cluster/consensus/handlers.h"

#include <errno.h>

#include "base/mutation.h"

#define TAIL_MAX ((size_t)CORE_PIECE_MAX)

static int say(struct talk *talk, const struct message *message, struct reterr *err)
{
	return talk->send(talk->send_arg, message, (struct slice){0}, err);
}

static int say_with(struct talk *talk, const struct message *message, const struct buf *tail,
		    struct reterr *err)
{
	return talk->send(talk->send_arg, message, buf_slice(tail), err);
}

static void lock(const struct talk *talk)
{
	(void)pthread_mutex_lock(talk->lock);
}

static void unlock(const struct talk *talk)
{
	(void)pthread_mutex_unlock(talk->lock);
}

/* ---- Client side: a candidate or the leader -------------------------------------------------- */

static int say_level(struct talk *talk, const struct message *message, struct reterr *err)
{
	CLEANUP(buf_done) struct buf tail = {.max = TAIL_MAX};

	lock(talk);
	int r = member_list_write(&talk->core->state.list, &tail);
	unlock(talk);
	return r < 0 ? r : say_with(talk, message, &tail, err);
}

int talk_step(struct talk *talk, struct segment_source *source, const struct core_step *step,
	      struct buf *tail, struct reterr *err)
{
	const struct message *message = &step->message;
	int r;

	buf_clear(tail);

	if (step->action == CORE_SEND && message->type == MESSAGE_LEVEL)
		return say_level(talk, message, err);
	if (step->action == CORE_SEND)
		return say(talk, message, err);
	if (!source)
		return reterr_set(err, -ESTALE, "the store was closed");
	if (step->action == CORE_BYTES)
		r = copies_read(source, message, step->size, tail, err);
	else
		r = copies_read_roots(source, message->from, message->to, tail, err);
	return r < 0 ? r : say_with(talk, message, tail, err);
}

/* Stores data that was requested during leader catch-up. */
static int gather(struct talk *talk, struct segment_source *source, struct segment_sink *sink,
		  const struct message *message, struct reterr *err)
{
	bool bytes = message->type == MESSAGE_BYTES;
	struct source_root root;

	if (!sink)
		return reterr_set(err, -ESTALE, "the store was closed");
	/* If a newer leader has received our inventory meanwhile, the store must not change. */
	lock(talk);
	bool gathers = core_gathers(talk->core);
	unlock(talk);
	int r = gathers ? copies_take(source, sink, message, err) : -ESTALE;
	if (r < 0)
		return r;
	source->ops->root(source, &root);
	lock(talk);
	core_copied(talk->core, talk->peer, bytes ? &message->segment.uuid : NULL,
		    bytes ? message->segment.length + message->tail.size : root.seq);
	unlock(talk);
	return 0;
}

int talk_answered(struct talk *talk, struct segment_source *source, struct segment_sink *sink,
		  const struct message *message, uint64_t now_ms, struct reterr *err)
{
	if (message->type == MESSAGE_BYTES || message->type == MESSAGE_ROOTS)
		return gather(talk, source, sink, message, err);
	lock(talk);
	int r = core_answered(talk->core, talk->peer, message, now_ms);
	unlock(talk);
	return r;
}

/* ---- Server side ----------------------------------------------------------------------------- */

static int refuse(struct talk *talk, struct reterr *err)
{
	lock(talk);
	struct message message = {.type = MESSAGE_REFUSED, .term = talk->core->state.term};
	unlock(talk);
	int r = say(talk, &message, err);
	return r < 0 ? r : -ESTALE;
}

static int answer_lead(struct talk *talk, struct segment_source *source, struct segment_sink *sink,
		       const struct message *message, uint64_t now_ms, struct reterr *err)
{
	struct message have = {.type = MESSAGE_HAVE, .term = message->term};

	lock(talk);
	int r = core_led(talk->core, talk->peer, message->term, talk->connection, now_ms);
	have.list_term = talk->core->state.list.term;
	have.list_number = talk->core->state.list.number;
	unlock(talk);
	if (r < 0)
		return refuse(talk, err);
	if (sink)
		return copies_tell(source, sink, &have, talk->send, talk->send_arg, err);
	have.flags = MESSAGE_LATER;
	return say(talk, &have, err);
}

static int answer_get(struct talk *talk, struct segment_source *source,
		      const struct message *message, struct reterr *err)
{
	CLEANUP(buf_done) struct buf tail = {.max = TAIL_MAX};
	bool bytes = message->type == MESSAGE_GET;
	struct message answer = {.type = bytes ? MESSAGE_BYTES : MESSAGE_ROOTS};
	int r = 0;

	if (message->to < message->from || message->to - message->from > TAIL_MAX)
		return -EBADMSG;
	if (!bytes) {
		r = copies_read_roots(source, message->from, message->to, &tail, err);
	} else if (source->ops->find(source, &message->uuid, &answer.segment)) {
		answer.segment.length = message->from;
		r = copies_read(source, &answer, (size_t)(message->to - message->from), &tail, err);
	} else {
		answer.segment =
			(struct source_segment){.uuid = message->uuid, .length = message->from};
	}
	return r < 0 ? r : say_with(talk, &answer, &tail, err);
}

static int answer_level(struct talk *talk, struct segment_sink *sink, const struct message *message,
			struct reterr *err)
{
	struct slice tail = message->tail;
	struct member_list list;

	int r = member_list_take(&tail, &list);
	if (r == 0)
		r = sink->ops->commit(sink, err);
	if (r < 0)
		return r;
	lock(talk);
	r = core_is_level(talk->core, talk->connection, &list);
	unlock(talk);
	return r;
}

static int take(struct talk *talk, struct segment_source *source, struct segment_sink *sink,
		const struct message *message, struct reterr *err)
{
	switch (message->type) {
	case MESSAGE_GET:
	case MESSAGE_GET_ROOTS:
		return answer_get(talk, source, message, err);
	case MESSAGE_LEVEL:
		return answer_level(talk, sink, message, err);
	case MESSAGE_MARK:
		return 0;
	default:
		return copies_take(source, sink, message, err);
	}
}

int talk_answer(struct talk *talk, struct segment_source *source, struct segment_sink *sink,
		const struct message *message, uint64_t now_ms, uint64_t *ret_mark,
		struct reterr *err)
{
	struct message answer = {.type = MESSAGE_DONE};

	*ret_mark = 0;
	if (message->type == MESSAGE_VOTE) {
		lock(talk);
		core_vote(talk->core, talk->peer, message, now_ms, &answer);
		unlock(talk);
		return say(talk, &answer, err);
	}
	if (message->type == MESSAGE_LEAD)
		return answer_lead(talk, source, sink, message, now_ms, err);
	lock(talk);
	bool follows = core_follows(talk->core, talk->connection, now_ms);
	if (follows && message->type == MESSAGE_SUCCEED)
		core_succeed(talk->core);
	unlock(talk);
	if (!follows)
		return refuse(talk, err);
	if (message->type == MESSAGE_SUCCEED)
		return 0;
	if (message->type == MESSAGE_PING)
		return say(talk, &answer, err);
	if (!sink)
		return reterr_set(err, -ESTALE, "the store was closed");
	int r = take(talk, source, sink, message, err);
	if (r == 0 && message->type != MESSAGE_CUT)
		*ret_mark = message->number;
	return r;
}

int talk_mark(struct talk *talk, struct segment_sink *sink, uint64_t mark, uint64_t now_ms,
	      struct reterr *err)
{
	struct message done = {.type = MESSAGE_DONE, .number = mark};

	int r = mutated(MUTATE_CLUSTER_DONE_UNFLUSHED) ? 0 : sink->ops->commit(sink, err);
	if (r < 0)
		return r;
	/* Rule 3: check the term after the flush, so that a newer leader sees all that we ACK. */
	lock(talk);
	bool follows = core_follows(talk->core, talk->connection, now_ms);
	unlock(talk);
	return follows ? say(talk, &done, err) : refuse(talk, err);
}
