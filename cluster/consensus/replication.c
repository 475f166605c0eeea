/*
 * The leader's replication pipeline: rules 5, 7 and 8 of docs/internals/replication.md.
 *
 * Urgent data, which an fsync waits for, is sent first. A chunk is in flight until the follower
 * acknowledges a flush barrier behind it. Several barriers may be outstanding, so that the
 * follower's disk does not idle for a round trip. Beyond CORE_BARRIERS_AHEAD, urgent data is
 * batched until the next acknowledgement, or for CORE_BATCH_MS.
 */
#include <errno.h>

#include "base/invariant.h"
#include "base/mutation.h"
#include "cluster/consensus/core.h"

/* ---- The commit point ------------------------------------------------------------------------ */

/* The highest value reached by a majority, counting the leader and the in-sync voters. */
static uint64_t majority_of(const struct core *core, uint64_t here, const uint64_t *there)
{
	uint64_t values[MEMBERS_MAX + 1] = {here};
	unsigned count = 1, majority = member_list_majority(&core->state.list);

	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		const struct peer *peer = &core->peers[i];
		bool counts = peer->level || mutated(MUTATE_CLUSTER_COUNTS_BEHIND);
		if (!counts || !core_is_voter(core, peer->node))
			continue;
		unsigned at = count++;
		for (; at > 0 && values[at - 1] < there[i]; at--)
			values[at] = values[at - 1];
		values[at] = there[i];
	}
	return majority <= count ? values[majority - 1] : 0;
}

/* The committed length never shrinks, even across membership changes (rule 8). */
static void count_safe(struct core *core, struct segment *segment)
{
	uint64_t there[MEMBERS_MAX];

	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		there[i] = segment->at[i].has;
	uint64_t safe = majority_of(core, segment->durable, there);
	if (safe > segment->safe)
		segment->safe = safe;
}

uint64_t core_safe_length(struct core *core, const struct uuid *uuid)
{
	const struct segment *segment = core_segment(core, uuid);

	return segment ? segment->safe : 0;
}

uint64_t core_look_safe(struct core *core, const struct uuid *uuid)
{
	struct source_segment info;
	struct segment *segment;

	if (!core->source || !core->writable || !core->source->ops->find(core->source, uuid, &info))
		return 0;
	if (member_list_majority(&core->state.list) == 1)
		return info.durable;
	segment = core_segment(core, uuid);
	if (!segment || segment->info.created_ns != info.created_ns)
		return 0;
	if (info.durable > segment->durable)
		segment->durable = info.durable;
	count_safe(core, segment);
	return segment->safe;
}

uint64_t core_safe_root(const struct core *core)
{
	uint64_t there[MEMBERS_MAX];

	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		there[i] = core->peers[i].root_has;
	return majority_of(core, core->root.seq, there);
}

uint64_t core_behind(const struct core *core, const struct peer *peer)
{
	size_t slot = (size_t)(peer - core->peers);
	uint64_t behind = 0;

	for (uint32_t i = 0; i < core->segment_count; i++)
		if (core->segments[i].here > core->segments[i].at[slot].has)
			behind += core->segments[i].here - core->segments[i].at[slot].has;
	return behind;
}

bool core_has_all(const struct core *core, const struct peer *peer)
{
	return peer->level && peer->list_has == core->state.list.number &&
	       peer->root_has >= core->root.seq && core_behind(core, peer) == 0;
}

/* ---- Urgent data ----------------------------------------------------------------------------- */

static void hurry(struct core *core, struct peer *peer, uint32_t number)
{
	struct segment *segment = &core->segments[number];
	struct segment_at *at = &segment->at[peer - core->peers];
	const struct work work = {.kind = WORK_BYTES, .segment = number};

	if (peer->phase != PEER_COPIES || at->has >= segment->wanted ||
	    (!peer->level && !mutated(MUTATE_CLUSTER_COUNTS_BEHIND)))
		return;
	if (at->sent >= segment->wanted) {
		peer->press = peer->marks_due;
		return;
	}
	if (at->queued_urgent)
		return;
	at->queued_urgent = true;
	if (core_push(&peer->urgent, &work) < 0)
		core_meet_again(core, peer);
}

static int want(struct core *core, const struct remote_length *length, bool durable)
{
	struct segment *segment = core_segment(core, &length->segment);

	if (!segment || segment->here == 0) {
		struct source_segment info;
		if (!core->source ||
		    !core->source->ops->find(core->source, &length->segment, &info))
			return 0; /* it was removed */
		int r = core_add_segment(core, &info, true, &segment);
		if (r < 0)
			return r;
	}
	if (length->length > segment->here)
		segment->here = length->length;
	if (durable && length->length > segment->durable)
		segment->durable = length->length;
	if (length->length > segment->wanted)
		segment->wanted = length->length;
	count_safe(core, segment);
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		hurry(core, &core->peers[i], (uint32_t)(segment - core->segments));
	return 0;
}

int core_want(struct core *core, const struct remote_length *lengths, size_t count, bool durable)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < count; i++)
		r = want(core, &lengths[i], durable);
	for (unsigned i = 0; durable && i < MEMBERS_MAX; i++)
		core->peers[i].syncs += !core->peers[i].level &&
					core->peers[i].syncs < CORE_REST_MAX_MS;
	return r;
}

void core_want_root(struct core *core)
{
	if (core->source && core->writable)
		core_look(core);
}

/*
 * PEER will no longer vote for a candidate that lacks this term's data, so it counts for quorums.
 */
void core_peer_is_level(struct core *core, struct peer *peer)
{
	peer->level = true;
	for (uint32_t i = 0; i < core->segment_count; i++) {
		count_safe(core, &core->segments[i]);
		if (core->segments[i].wanted > core->segments[i].safe)
			hurry(core, peer, i);
	}
}

/* ---- Sending --------------------------------------------------------------------------------- */

static uint64_t next_mark(struct peer *peer)
{
	peer->unmarked = 0;
	peer->marks_due = peer->press = false;
	return ++peer->mark;
}

static void fly(struct peer *peer, uint32_t segment, uint32_t size, uint64_t end, uint64_t mark)
{
	invariant(peer->flight_count < CORE_FLIGHTS_MAX);
	size_t at = (peer->flight_first + peer->flight_count++) % CORE_FLIGHTS_MAX;
	peer->flights[at] = (struct flight){
		.segment = segment, .size = size, .end = end, .mark = mark ? mark : peer->mark + 1};
	peer->flight_bytes += size;
}

/* Sends the next chunk of a segment. If LAST, the chunk that reaches LIMIT carries a barrier. */
static void send_bytes(struct core *core, struct peer *peer, uint32_t number, uint64_t limit,
		       uint64_t piece_max, bool last, struct core_step *ret)
{
	struct segment *segment = &core->segments[number];
	struct segment_at *at = &segment->at[peer - core->peers];
	uint64_t size = limit - at->sent < piece_max ? limit - at->sent : piece_max;

	*ret = (struct core_step){
		.action = CORE_BYTES,
		.message = {.type = MESSAGE_BYTES, .segment = segment->info},
		.size = (size_t)size,
	};
	ret->message.segment.length = at->sent;
	at->sent += size;
	peer->unmarked += size;
	peer->marks_due = true;
	if ((last && at->sent == limit) || peer->unmarked >= CORE_UNMARKED_MAX)
		ret->message.number = next_mark(peer);
	fly(peer, number, (uint32_t)size, at->sent, ret->message.number);
}

static void pop(struct work_queue *queue)
{
	queue->first = (queue->first + 1) % queue->capacity;
	queue->count--;
}

static bool holds(const struct peer *peer)
{
	return peer->holds_until_ms != 0 && peer->mark - peer->answered >= CORE_MARKS_AHEAD;
}

static bool next_urgent(struct core *core, struct peer *peer, struct core_step *ret)
{
	while (!holds(peer) && peer->urgent.count > 0) {
		uint32_t number = peer->urgent.items[peer->urgent.first].segment;
		struct segment *segment = &core->segments[number];
		struct segment_at *at = &segment->at[peer - core->peers];
		invariant(segment->wanted <= segment->here);
		if (at->sent < segment->wanted)
			send_bytes(core, peer, number, segment->wanted, CORE_PIECE_MAX,
				   peer->urgent.count == 1, ret);
		if (at->sent >= segment->wanted) {
			at->queued_urgent = false;
			pop(&peer->urgent);
		}
		if (ret->action == CORE_WAIT)
			continue;
		peer->holds_until_ms = peer->urgent.count == 0 ? core->now_ms + CORE_HOLD_MS : 0;
		return true;
	}
	return false;
}

static bool next_roots(struct core *core, struct peer *peer, uint64_t limit, struct core_step *ret)
{
	if (peer->root_sent >= limit)
		return false;
	uint64_t to = peer->root_sent + CORE_ROOTS_PIECE;
	if (to > limit)
		to = limit;
	*ret = (struct core_step){
		.action = CORE_ROOTS,
		.message = {.type = MESSAGE_ROOTS, .from = peer->root_sent + 1, .to = to + 1}};
	ret->message.number = next_mark(peer);
	peer->root_sent = to;
	fly(peer, SEGMENT_NONE, 0, to, ret->message.number);
	(void)core;
	return true;
}

/* Produces the next step of WORK. False: WORK is complete. */
static bool begin_work(struct core *core, struct peer *peer, const struct work *work,
		       struct core_step *ret)
{
	struct message *message = &ret->message;

	switch (work->kind) {
	case WORK_BYTES: {
		struct segment *segment = &core->segments[work->segment];
		struct segment_at *at = &segment->at[peer - core->peers];
		if (at->sent < segment->here) {
			send_bytes(core, peer, work->segment, segment->here, CORE_PIECE_BACKGROUND,
				   peer->work.count == 1, ret);
			if (peer->syncs > 0 && ret->size == CORE_PIECE_BACKGROUND)
				peer->rests_until_ms = core->now_ms + peer->syncs;
			peer->syncs = 0;
			return true;
		}
		at->queued = false;
		return false;
	}
	case WORK_ROOTS:
		if (next_roots(core, peer, work->root, ret))
			return true;
		peer->roots_queued = false;
		core->changed |= core->root.seq > work->root;
		return false;
	case WORK_GONE:
		if (core->segments[work->segment].here > 0)
			return false; /* its UUID was reused, and may have been sent already */
		*message = (struct message){.type = MESSAGE_GONE,
					    .uuid = core->segments[work->segment].info.uuid};
		break;
	case WORK_CUT:
		*message = (struct message){.type = MESSAGE_CUT, .number = work->root};
		break;
	case WORK_LEVEL:
		*message = (struct message){
			.type = MESSAGE_LEVEL, .term = core->state.term, .number = next_mark(peer)};
		peer->level_mark = message->number;
		peer->level_list = core->state.list.number;
		break;
	}
	ret->action = CORE_SEND;
	return true;
}

static bool next_work(struct core *core, struct peer *peer, struct core_step *ret)
{
	while (peer->work.count > 0) {
		struct work work = peer->work.items[peer->work.first];
		bool sends = begin_work(core, peer, &work, ret);
		bool goes_on = work.kind == WORK_BYTES || work.kind == WORK_ROOTS;
		if (!sends || !goes_on)
			pop(&peer->work);
		if (sends)
			return true;
	}
	return false;
}

/* Expires the batch and throttle timers, and bounds RET's wait by those that remain. */
static void end_pauses(const struct core *core, struct peer *peer, struct core_step *ret)
{
	if (core->now_ms >= peer->holds_until_ms)
		peer->holds_until_ms = 0;
	if (core->now_ms >= peer->rests_until_ms)
		peer->rests_until_ms = 0;
	if (holds(peer))
		ret->until_ms = peer->holds_until_ms;
	if (peer->rests_until_ms != 0)
		ret->until_ms = peer->rests_until_ms;
}

void core_next_copy(struct core *core, struct peer *peer, struct core_step *ret)
{
	uint64_t look_ms = core->looked_ms + CORE_LOOK_MS;

	if (core->partial && core->now_ms >= core->looked_all_ms + CORE_LOOK_ALL_MS)
		core->changed = true;

	end_pauses(core, peer, ret);
	if (!core->source || !core->writable || peer->phase < PEER_MET || peer->rests_until_ms != 0)
		return;
	if (peer->phase == PEER_MET || (core->changed && core->now_ms >= look_ms))
		core_look(core);
	else if (core->changed && look_ms < ret->until_ms)
		ret->until_ms = look_ms;
	if (peer->phase != PEER_COPIES || peer->flight_bytes >= CORE_FLIGHT_MAX ||
	    peer->flight_count == CORE_FLIGHTS_MAX)
		return;
	if (next_urgent(core, peer, ret) || (!peer->press && next_work(core, peer, ret)))
		return;
	if (peer->marks_due) {
		ret->action = CORE_SEND;
		ret->message = (struct message){.type = MESSAGE_MARK, .number = next_mark(peer)};
	} else if (peer->roots_unknown) {
		core_meet_again(core, peer);
		ret->until_ms = core->now_ms;
	}
}

bool core_has_work(struct core *core, uint32_t node)
{
	const struct peer *peer = core_peer(core, node);

	if (!peer || peer->rests_until_ms != 0)
		return false;
	return (peer->work.count > 0 || peer->press || core->heir == node ||
		(peer->urgent.count > 0 && !holds(peer)));
}

/* ---- Acknowledgements ------------------------------------------------------------------------ */

static void land(struct core *core, struct peer *peer, const struct flight *flight)
{
	peer->flight_bytes -= flight->size;
	if (flight->segment == SEGMENT_NONE) {
		peer->root_has = flight->end;
		return;
	}
	struct segment *segment = &core->segments[flight->segment];
	struct segment_at *at = &segment->at[peer - core->peers];
	/* Ignore chunks of a segment that was deleted meanwhile. */
	if (flight->end > at->has && flight->end <= at->sent)
		at->has = flight->end;
	count_safe(core, segment);
}

void core_done_mark(struct core *core, struct peer *peer, uint64_t mark)
{
	while (peer->flight_count > 0 && peer->flights[peer->flight_first].mark <= mark) {
		land(core, peer, &peer->flights[peer->flight_first]);
		peer->flight_first = (peer->flight_first + 1) % CORE_FLIGHTS_MAX;
		peer->flight_count--;
	}
	if (mark > peer->answered)
		peer->answered = mark;
	if (peer->level_mark != 0 && mark >= peer->level_mark) {
		peer->level_mark = 0;
		peer->list_has = peer->level_list;
		if (!peer->level)
			core_peer_is_level(core, peer);
	}
}

/* ---- Membership changes ---------------------------------------------------------------------- */

bool core_list_agreed(const struct core *core)
{
	unsigned count = core_is_voter(core, core->node);

	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		count += core_is_voter(core, core->peers[i].node) &&
			 core->peers[i].list_has == core->state.list.number;
	return core->phase == CORE_LEADS && count >= member_list_majority(&core->state.list);
}

/*
 * Rule 8. The configuration is queued behind all current data. Once it is committed, a majority of
 * the new configuration therefore holds all that a majority of the old one held.
 */
int core_set_list(struct core *core, const struct member_list *next)
{
	struct member_state state = core->state;

	if (!core_list_agreed(core) && !mutated(MUTATE_CLUSTER_CHANGES_EARLY))
		return -EAGAIN;
	state.list = *next;
	state.list.term = state.term;
	state.list.number = core->state.list.number + 1;
	int r = core_save(core, &state);
	if (r < 0)
		return r;
	core_place_peers(core);
	if (core->source && core->writable)
		core_look(core);
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		core_push_level(core, &core->peers[i]);
	return 0;
}

void core_promote(struct core *core)
{
	struct member_list next = core->state.list;

	if (!core_list_agreed(core))
		return;
	for (unsigned i = 0; i < next.count; i++) {
		const struct peer *peer = core_peer(core, next.members[i].node);
		if (next.members[i].votes || !peer || peer->list_has != next.number)
			continue;
		next.members[i].votes = true;
		if (core_set_list(core, &next) == 0) /* on failure, the next tick retries */
			return;
	}
}
