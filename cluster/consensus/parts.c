/*
 * A summary can only be appended where the receiver's copy ends. So a chunk of BYTES is cut at the
 * end of a sealed part, and a member whose copy ends inside a part gets the rest of it as BYTES.
 */
#include "cluster/consensus/parts.h"

#include <errno.h>
#include <string.h>

#include "cluster/consensus/lost.h"

/* Sends SUMMARY in pieces. The last one carries the flush barrier of HEAD. Returns 1. */
static int send_summary(struct handler *handler, struct segment_source *source,
			const struct message *head, struct slice summary, struct reterr *err)
{
	struct message message = {
		.type = MESSAGE_PART, .segment = head->segment, .to = summary.size};

	int r = lost_announce(handler, source, &head->segment, UINT64_MAX, err);
	if (r < 0)
		return r;
	while (summary.size > 0) {
		const size_t size = summary.size < CORE_CHUNK_MAX ? summary.size : CORE_CHUNK_MAX;
		struct slice piece;
		r = slice_take(&summary, size, &piece);
		message.number = summary.size == 0 ? head->number : 0;
		if (r == 0)
			r = handler->send(handler->send_arg, &message, piece, err);
		if (r < 0)
			return r;
		message.from += size;
	}
	return 1;
}

/*
 * Returns where the sealed part at SEGMENT->length ends, or 0. Fills SUMMARY if the part starts
 * there and is uploaded. Without a readable summary, the bytes are sent.
 */
static uint64_t look_up(struct segment_source *source, const struct source_segment *segment,
			struct buf *summary)
{
	uint64_t end = 0;

	if (source->ops->summarize && source->ops->summarize(source, segment, &end, summary) < 0)
		buf_clear(summary);
	return end;
}

/* Makes the chunk of STEP end at END. False if the peer's progress was reset meanwhile. */
static bool resize_chunk(struct core *core, uint32_t node, const struct core_step *step,
			 uint64_t end)
{
	struct peer *peer = core_peer(core, node);
	struct segment *segment = core_segment(core, &step->message.segment.uuid);

	if (!peer || !segment || peer->inflight_count == 0)
		return false;
	struct segment_progress *at = &segment->at[peer - core->peers];
	struct inflight *chunk =
		&peer->inflights[(peer->inflight_first + peer->inflight_count - 1) %
				 CORE_INFLIGHTS_MAX];
	/* The queued work sends what follows END. */
	if (chunk->segment != (uint32_t)(segment - core->segments) || chunk->end != at->sent ||
	    at->sent != step->message.segment.length + step->size || !at->queued ||
	    (end > segment->local && end > at->pinned))
		return false;
	chunk->end = at->sent = end;
	return true;
}

static bool peer_adopts(struct handler *handler)
{
	mutex_lock(handler->lock);
	const struct peer *peer = core_peer(handler->core, handler->peer);
	const bool adopts = peer && peer->adopts;
	mutex_unlock(handler->lock);
	return adopts;
}

int parts_step(struct handler *handler, struct segment_source *source, struct core_step *step,
	       struct reterr *err)
{
	CLEANUP(buf_done) struct buf summary = {.max = SOURCE_SUMMARY_MAX};
	const uint64_t offset = step->message.segment.length;

	if (step->action == CORE_SEND && step->message.type == MESSAGE_GET && handler->adopts)
		step->message.type = MESSAGE_GET_PART;
	if (step->action != CORE_BYTES || !source || !peer_adopts(handler))
		return 0;
	const uint64_t end = look_up(source, &step->message.segment, &summary);
	if (end == 0 || (summary.size == 0 && end >= offset + step->size))
		return 0;
	mutex_lock(handler->lock);
	const bool resized = resize_chunk(handler->core, handler->peer, step, end);
	mutex_unlock(handler->lock);
	if (resized && summary.size > 0)
		return send_summary(handler, source, &step->message, buf_slice(&summary), err);
	if (resized)
		step->size = (size_t)(end - offset);
	return 0;
}

static int send_inherited(struct handler *handler, struct segment_source *source,
			  const struct source_segment *segments, size_t count, uint64_t barrier,
			  struct reterr *err)
{
	CLEANUP(buf_done) struct buf tail = {.max = CORE_CHUNK_MAX};
	const struct message message = {.type = MESSAGE_INHERITED, .number = barrier};
	int r = 0;

	for (size_t i = 0; r == 0 && i < count; i++) {
		struct source_segment start = segments[i];
		start.length = 0;
		r = lost_announce(handler, source, &start, UINT64_MAX, err);
		if (r == 0)
			r = message_add_segment(&tail, &segments[i]);
	}
	return r < 0 ? r : handler->send(handler->send_arg, &message, buf_slice(&tail), err);
}

int parts_step_inherited(struct handler *handler, struct segment_source *source,
			 const struct core_step *step, struct reterr *err)
{
	struct source_segment segments[SINK_INHERIT_MAX];

	mutex_lock(handler->lock);
	const struct peer *peer = core_peer(handler->core, handler->peer);
	if (peer)
		memcpy(segments, peer->inherited, sizeof(segments));
	mutex_unlock(handler->lock);
	return peer ? send_inherited(handler, source, segments, step->size, step->message.number,
				     err)
		    : -ESTALE;
}

int parts_answer(struct handler *handler, struct segment_source *source, struct message *get,
		 struct reterr *err)
{
	CLEANUP(buf_done) struct buf summary = {.max = SOURCE_SUMMARY_MAX};
	struct message head = {};

	get->type = MESSAGE_GET;
	if (!source->ops->find(source, &get->uuid, &head.segment))
		return 0;
	if (get->from == 0 && core_can_inherit(source, &head.segment)) {
		const int r = send_inherited(handler, source, &head.segment, 1, 0, err);
		return r < 0 ? r : 1;
	}
	head.segment.length = get->from;
	const uint64_t end = look_up(source, &head.segment, &summary);
	if (summary.size > 0)
		return send_summary(handler, source, &head, buf_slice(&summary), err);
	if (end != 0 && end < get->to)
		get->to = end;
	return 0;
}

void parts_fetched(struct core *core, uint32_t node, struct segment_source *source,
		   const struct message *message)
{
	struct source_segment fetched = message->segment, local;
	struct slice tail = message->tail;

	if (message->type == MESSAGE_INHERITED ? message_take_segment(&tail, &fetched) < 0
					       : message->from + tail.size < message->to)
		return;
	if (!source->ops->find(source, &fetched.uuid, &local))
		local.length = 0;
	core_fetched(core, node, &fetched.uuid, local.length);
}
