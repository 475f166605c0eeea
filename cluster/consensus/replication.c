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
#include "cluster/consensus/core.h"

/* ---- The commit point ------------------------------------------------------------------------ */

/* The highest value reached by a majority, counting the leader and the in-sync voters. */
static uint64_t majority_of(const struct core *core, uint64_t local, const uint64_t *remote)
{
	uint64_t values[MEMBERS_MAX + 1] = {local};
	unsigned count = 1, majority = cluster_config_majority(&core->state.config);

	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		const struct peer *peer = &core->peers[i];
		if (!peer->in_sync || !core_is_voter(core, peer->node))
			continue;
		unsigned at = count++;
		for (; at > 0 && values[at - 1] < remote[i]; at--)
			values[at] = values[at - 1];
		values[at] = remote[i];
	}
	return majority <= count ? values[majority - 1] : 0;
}

/*
 * The committed length never shrinks, even across membership changes (rule 8). It is durable on the
 * leader too, so that every later point contains it.
 */
void core_advance_committed(struct core *core, struct segment *segment)
{
	uint64_t remote[MEMBERS_MAX];

	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		remote[i] = segment->at[i].match;
	uint64_t committed = majority_of(core, segment->durable, remote);
	if (committed > segment->durable)
		committed = segment->durable;
	if (committed > segment->committed && segment->born <= core_point(core)) {
		segment->committed = committed;
		core_record_segment(core, segment);
	}
}

uint64_t core_committed_length(struct core *core, const struct uuid *uuid)
{
	const struct segment *segment = core_segment(core, uuid);

	return segment ? segment->committed : 0;
}

/* The uploader may still be copying a removed segment from a point that it has pinned. */
static uint64_t committed_of_removed(struct core *core, const struct uuid *uuid)
{
	const struct segment *segment = core_segment(core, uuid);

	if (cluster_config_majority(&core->state.config) == 1)
		return UINT64_MAX;
	if (core->removals != core->source->ops->removals(core->source)) {
		core->changed = true;
		return segment ? segment->committed : 0;
	}
	const uint32_t point = segment && segment->removed ? segment->removed
							   : core_point(core) + core->point_due;
	if (point > 0 ? core->point_committed >= point : core_config_committed(core))
		return UINT64_MAX;
	return segment ? segment->committed : 0;
}

uint64_t core_refresh_committed(struct core *core, const struct uuid *uuid)
{
	struct source_segment info;
	struct segment *segment;

	if (!core->source || !core->writable)
		return 0;
	if (!core->source->ops->find(core->source, uuid, &info))
		return committed_of_removed(core, uuid);
	if (cluster_config_majority(&core->state.config) == 1)
		return info.durable;
	segment = core_segment(core, uuid);
	if (!segment || segment->info.created_ns != info.created_ns)
		return 0;
	if (info.durable > segment->durable)
		segment->durable = info.durable;
	core_advance_committed(core, segment);
	return segment->committed;
}

uint64_t core_committed_root(const struct core *core)
{
	uint64_t remote[MEMBERS_MAX];

	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		remote[i] = core->peers[i].root_acked;
	const uint64_t seq = majority_of(core, core->root.seq, remote);
	return seq > core->root_committed ? seq : core->root_committed;
}

uint64_t core_behind(const struct core *core, const struct peer *peer)
{
	return core->local_bytes - peer->held;
}

bool core_has_all(const struct core *core, const struct peer *peer)
{
	return peer->in_sync && peer->config_acked == core->state.config.number &&
	       peer->root_acked >= core->root.seq && core_behind(core, peer) == 0;
}

/* ---- Urgent data ----------------------------------------------------------------------------- */

static void expedite(struct core *core, struct peer *peer, uint32_t number)
{
	struct segment *segment = &core->segments[number];
	struct segment_progress *at = &segment->at[peer - core->peers];
	const struct work work = {.kind = WORK_BYTES, .segment = number};

	if (peer->phase != PEER_REPLICATING || at->match >= segment->wanted ||
	    !(peer->in_sync || peer->lease.enlisted))
		return;
	if (at->sent >= segment->wanted) {
		peer->flush_urgent = peer->barrier_due;
		return;
	}
	if (at->queued_urgent)
		return;
	at->queued_urgent = true;
	if (core_push(&peer->urgent, &work) < 0)
		core_probe_again(core, peer);
}

static int want(struct core *core, const struct remote_length *length, bool durable)
{
	struct source_segment info;
	struct segment *segment;

	/* The table may still describe an earlier generation. */
	if (!core->source || !core->source->ops->find(core->source, &length->segment, &info) ||
	    info.length < length->length)
		return 0; /* it was removed */
	int r = core_add_segment(core, &info, true, &segment);
	if (r < 0)
		return r;
	if (length->length > segment->local)
		core_set_local(core, segment, length->length);
	if (durable && length->length > segment->durable)
		segment->durable = length->length;
	if (length->length > segment->wanted)
		segment->wanted = length->length;
	core_advance_committed(core, segment);
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		expedite(core, &core->peers[i], (uint32_t)(segment - core->segments));
	return 0;
}

int core_want(struct core *core, const struct remote_length *lengths, size_t count, bool durable)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < count; i++)
		r = want(core, &lengths[i], durable);
	for (unsigned i = 0; durable && i < MEMBERS_MAX; i++)
		core->peers[i].syncs += !core->peers[i].in_sync &&
					core->peers[i].config_acked == 0 &&
					core->peers[i].syncs < CORE_THROTTLE_MAX_MS;
	return r;
}

void core_want_root(struct core *core)
{
	if (core->source && core->writable)
		core_scan(core);
}

/*
 * PEER will no longer vote for a candidate that lacks the current point, so it counts for quorums.
 */
void core_set_in_sync(struct core *core, struct peer *peer)
{
	peer->in_sync = true;
	for (uint32_t i = 0; i < core->segment_count; i++) {
		core_advance_committed(core, &core->segments[i]);
		if (core->segments[i].wanted > core->segments[i].committed)
			expedite(core, peer, i);
	}
}

/* ---- Sending --------------------------------------------------------------------------------- */

static uint64_t next_barrier(struct peer *peer)
{
	peer->unflushed = 0;
	peer->barrier_due = peer->flush_urgent = false;
	return ++peer->barrier;
}

static void add_inflight(struct peer *peer, uint32_t segment, uint32_t size, uint64_t end,
			 uint64_t barrier)
{
	invariant(peer->inflight_count < CORE_INFLIGHTS_MAX);
	size_t at = (peer->inflight_first + peer->inflight_count++) % CORE_INFLIGHTS_MAX;
	peer->inflights[at] = (struct inflight){.segment = segment,
						.size = size,
						.end = end,
						.barrier = barrier ? barrier : peer->barrier + 1};
	peer->inflight_bytes += size;
}

/* Sends the next chunk of a segment. If LAST, the chunk that reaches LIMIT carries a barrier. */
static void send_chunk(struct core *core, struct peer *peer, uint32_t number, uint64_t limit,
		       uint64_t chunk_max, bool last, struct core_step *ret)
{
	struct segment *segment = &core->segments[number];
	struct segment_progress *at = &segment->at[peer - core->peers];
	uint64_t size = limit - at->sent < chunk_max ? limit - at->sent : chunk_max;

	*ret = (struct core_step){
		.action = CORE_BYTES,
		.message = {.type = MESSAGE_BYTES, .segment = segment->info},
		.size = (size_t)size,
	};
	ret->message.segment.length = at->sent;
	at->obsolete = false; /* the first bytes replace another generation */
	at->sent += size;
	peer->unflushed += size;
	peer->barrier_due = true;
	if ((last && at->sent == limit) || peer->unflushed >= CORE_UNFLUSHED_MAX)
		ret->message.number = next_barrier(peer);
	add_inflight(peer, number, (uint32_t)size, at->sent, ret->message.number);
}

/* Returns a segment of atoms in PEER's backlog that an fsync has waited for, or SEGMENT_NONE. */
static uint32_t unsent_atoms(const struct core *core, const struct peer *peer)
{
	const struct work_queue *queue = &peer->work;

	for (size_t i = 0; i < queue->count; i++) {
		const struct work *work = &queue->items[(queue->first + i) % queue->capacity];
		if (work->kind != WORK_BYTES)
			continue;
		const struct segment *segment = &core->segments[work->segment];
		if (segment->info.class < SOURCE_CLASS_TREE_LOG &&
		    segment->at[peer - core->peers].sent < segment->wanted)
			return work->segment;
	}
	return SEGMENT_NONE;
}

/* As send_chunk(), but the tree's log does not overtake the atoms that it may name (rule 7). */
static void send_bytes(struct core *core, struct peer *peer, uint32_t number, uint64_t limit,
		       uint64_t chunk_max, bool last, struct core_step *ret)
{
	const bool is_log = core->segments[number].info.class == SOURCE_CLASS_TREE_LOG;
	const uint32_t atoms = is_log ? unsent_atoms(core, peer) : SEGMENT_NONE;

	if (atoms == SEGMENT_NONE)
		send_chunk(core, peer, number, limit, chunk_max, last, ret);
	else
		send_chunk(core, peer, atoms, core->segments[atoms].wanted, chunk_max, false, ret);
}

static void pop(struct work_queue *queue)
{
	queue->first = (queue->first + 1) % queue->capacity;
	queue->count--;
}

static bool is_batching(const struct peer *peer)
{
	return peer->batch_until_ms != 0 && peer->barrier - peer->acked >= CORE_BARRIERS_AHEAD;
}

static bool next_urgent(struct core *core, struct peer *peer, struct core_step *ret)
{
	while (!is_batching(peer) && peer->urgent.count > 0) {
		uint32_t number = peer->urgent.items[peer->urgent.first].segment;
		struct segment *segment = &core->segments[number];
		struct segment_progress *at = &segment->at[peer - core->peers];
		invariant(segment->wanted <= segment->local);
		if (at->sent < segment->wanted)
			send_bytes(core, peer, number, segment->wanted, CORE_CHUNK_MAX,
				   peer->urgent.count == 1, ret);
		else if (peer->urgent.count == 1) /* sent earlier, perhaps without a barrier */
			peer->flush_urgent = peer->barrier_due;
		if (at->sent >= segment->wanted) {
			at->queued_urgent = false;
			pop(&peer->urgent);
		}
		if (ret->action == CORE_WAIT)
			continue;
		peer->batch_until_ms = peer->urgent.count == 0 ? core->now_ms + CORE_BATCH_MS : 0;
		return true;
	}
	return false;
}

static bool next_roots(struct core *core, struct peer *peer, uint64_t limit, struct core_step *ret)
{
	if (peer->root_sent >= limit)
		return false;
	const uint64_t first = core->root_first;
	const uint64_t from = first > peer->root_sent && first <= limit ? first
									: peer->root_sent + 1;
	uint64_t to = from - 1 + CORE_ROOTS_CHUNK;
	if (to > limit)
		to = limit;
	*ret = (struct core_step){.action = CORE_ROOTS,
				  .message = {.type = MESSAGE_ROOTS, .from = from, .to = to + 1}};
	ret->message.number = next_barrier(peer);
	peer->root_sent = to;
	add_inflight(peer, SEGMENT_NONE, 0, to, ret->message.number);
	return true;
}

static uint64_t length_to_send(const struct segment *segment, const struct segment_progress *at)
{
	return segment->local > 0 ? segment->local : at->pinned;
}

bool core_can_inherit(struct segment_source *source, const struct source_segment *segment)
{
	return source->ops->inheritable && source->ops->inheritable(source, segment);
}

/* If the first work of PEER is a segment that it can inherit, regards that segment as sent. */
static bool take_inherited(struct core *core, struct peer *peer, struct source_segment *ret)
{
	if (!peer->adopts || peer->work.count == 0 || peer->inflight_count == CORE_INFLIGHTS_MAX)
		return false;
	const struct work work = peer->work.items[peer->work.first];
	if (work.kind != WORK_BYTES)
		return false;
	struct segment *segment = &core->segments[work.segment];
	struct segment_progress *at = &segment->at[peer - core->peers];
	*ret = segment->info;
	ret->length = length_to_send(segment, at);
	if (at->sent > 0 || !core_can_inherit(core->source, ret))
		return false;
	at->sent = ret->length;
	at->obsolete = at->queued = false;
	add_inflight(peer, work.segment, 0, at->sent, 0);
	pop(&peer->work);
	return true;
}

static bool next_inherited(struct core *core, struct peer *peer, struct core_step *ret)
{
	size_t count = 0;

	while (count < SINK_INHERIT_MAX && take_inherited(core, peer, &peer->inherited[count]))
		count++;
	if (count == 0)
		return false;
	*ret = (struct core_step){
		.action = CORE_INHERITED,
		.message = {.type = MESSAGE_INHERITED, .number = next_barrier(peer)},
		.size = count};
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
		struct segment_progress *at = &segment->at[peer - core->peers];
		const uint64_t limit = length_to_send(segment, at);
		if (at->sent < limit) {
			send_bytes(core, peer, work->segment, limit, CORE_CHUNK_BACKGROUND,
				   peer->work.count == 1, ret);
			if (peer->syncs > 0 && ret->size == CORE_CHUNK_BACKGROUND)
				peer->throttle_until_ms = core->now_ms + peer->syncs;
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
	case WORK_DELETE:
		if (!core->segments[work->segment].at[peer - core->peers].obsolete)
			return false; /* a new generation has replaced it */
		core->segments[work->segment].at[peer - core->peers].obsolete = false;
		*message = (struct message){.type = MESSAGE_DELETE,
					    .uuid = core->segments[work->segment].info.uuid};
		break;
	case WORK_TRUNCATE:
		*message = (struct message){.type = MESSAGE_TRUNCATE, .number = work->root};
		break;
	case WORK_IN_SYNC:
		*message = (struct message){.type = MESSAGE_IN_SYNC,
					    .term = core->state.term,
					    .number = next_barrier(peer)};
		peer->sync_barrier = message->number;
		peer->sync_config = peer->round_config.number;
		core_unpin(core, peer);
		break;
	}
	ret->action = CORE_SEND;
	return true;
}

static bool next_work(struct core *core, struct peer *peer, struct core_step *ret)
{
	while (peer->work.count > 0) {
		if (next_inherited(core, peer, ret))
			return true;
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

/* A follower keeps the newest root that it knows to be committed, since its readers see that one. */
static void next_prune(const struct core *core, struct peer *peer, struct core_step *ret)
{
	const uint64_t first = core->root_oldest < peer->commit_root ? core->root_oldest
								     : peer->commit_root;

	if (first <= peer->root_pruned + 1)
		return;
	peer->root_pruned = first - 1;
	ret->action = CORE_SEND;
	ret->message = (struct message){.type = MESSAGE_PRUNE, .to = first};
}

/* Expires the batch and throttle timers, and bounds RET's wait by those that remain. */
static void end_pauses(const struct core *core, struct peer *peer, struct core_step *ret)
{
	if (core->now_ms >= peer->batch_until_ms)
		peer->batch_until_ms = 0;
	if (core->now_ms >= peer->throttle_until_ms)
		peer->throttle_until_ms = 0;
	if (is_batching(peer))
		ret->until_ms = peer->batch_until_ms;
	if (peer->throttle_until_ms != 0)
		ret->until_ms = peer->throttle_until_ms;
}

void core_next_replication(struct core *core, struct peer *peer, struct core_step *ret)
{
	uint64_t scan_ms = core->scanned_ms + CORE_SCAN_MS;

	end_pauses(core, peer, ret);
	if (!core->source || !core->writable || peer->phase < PEER_PROBED ||
	    peer->throttle_until_ms != 0)
		return;
	if (peer->phase == PEER_PROBED || (core->changed && core->now_ms >= scan_ms))
		core_scan(core);
	if (core_round_is_due(peer))
		core_begin_round(core, peer);
	scan_ms = core->scanned_ms + CORE_SCAN_MS;
	if (core->changed && scan_ms < ret->until_ms)
		ret->until_ms = scan_ms;
	if (peer->phase != PEER_REPLICATING || peer->inflight_bytes >= CORE_INFLIGHT_BYTES_MAX ||
	    peer->inflight_count == CORE_INFLIGHTS_MAX)
		return;
	if (next_urgent(core, peer, ret) || (!peer->flush_urgent && next_work(core, peer, ret)))
		return;
	if (peer->barrier_due) {
		ret->action = CORE_SEND;
		ret->message =
			(struct message){.type = MESSAGE_FLUSH, .number = next_barrier(peer)};
	} else if (peer->roots_unknown) {
		core_probe_again(core, peer);
		ret->until_ms = core->now_ms;
	} else {
		next_prune(core, peer, ret);
	}
}

bool core_has_work(struct core *core, uint32_t node)
{
	const struct peer *peer = core_peer(core, node);

	if (!peer || peer->throttle_until_ms != 0)
		return false;
	return (peer->work.count > 0 || peer->flush_urgent || core->target == node ||
		core_commit_is_due(core, peer) || core_round_is_due(peer) ||
		core_grant_is_due(peer) || (peer->urgent.count > 0 && !is_batching(peer)));
}

/* ---- Acknowledgements ------------------------------------------------------------------------ */

static void ack_inflight(struct core *core, struct peer *peer, const struct inflight *inflight)
{
	peer->inflight_bytes -= inflight->size;
	if (inflight->segment == SEGMENT_NONE) {
		peer->root_acked = inflight->end;
		return;
	}
	struct segment *segment = &core->segments[inflight->segment];
	struct segment_progress *at = &segment->at[peer - core->peers];
	/* Ignore chunks of a segment that was deleted meanwhile. */
	if (inflight->end > at->match && inflight->end <= at->sent) {
		core_set_match(core, peer, segment, inflight->end);
		peer->last_acked = segment->info;
		peer->last_acked.length = at->match;
	}
	core_advance_committed(core, segment);
}

void core_handle_ack(struct core *core, struct peer *peer, uint64_t barrier)
{
	while (peer->inflight_count > 0 &&
	       peer->inflights[peer->inflight_first].barrier <= barrier) {
		ack_inflight(core, peer, &peer->inflights[peer->inflight_first]);
		peer->inflight_first = (peer->inflight_first + 1) % CORE_INFLIGHTS_MAX;
		peer->inflight_count--;
	}
	if (barrier > peer->acked)
		peer->acked = barrier;
	if (peer->sync_barrier != 0 && barrier >= peer->sync_barrier) {
		peer->sync_barrier = 0;
		peer->config_acked = peer->sync_config;
		core->pair_agreed |= core_config_committed(core);
		peer->last_config_term = core->state.term;
		peer->last_config_number = peer->config_acked;
		peer->full = false;
		if (!peer->in_sync && config_number_point(peer->config_acked) == core_point(core))
			core_set_in_sync(core, peer);
		core_advance_point(core);
	}
	core_update_commit(core);
}

/* ---- Membership changes ---------------------------------------------------------------------- */

bool core_config_committed(const struct core *core)
{
	unsigned count = core_is_voter(core, core->node);

	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		count += core_is_voter(core, core->peers[i].node) &&
			 core->peers[i].config_acked == core->state.config.number;
	return core->phase == CORE_LEADER && count >= cluster_config_majority(&core->state.config);
}

/*
 * Rule 8. The configuration is queued behind all current data. Once it is committed, a majority of
 * the new configuration therefore holds all that a majority of the old one held.
 */
int core_install_config(struct core *core, const struct cluster_config *next)
{
	struct member_state state = core->state;

	if (!core_config_committed(core))
		return -EAGAIN;
	state.config = *next;
	state.config.term = state.term;
	state.config.number = core->state.config.number + 1;
	int r = core_save(core, &state);
	if (r < 0)
		return r;
	core_assign_slots(core);
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		core->peers[i].round_due = true;
	return 0;
}

int core_set_config(struct core *core, const struct cluster_config *next)
{
	return core_uses_etcd(core) && core_config_committed(core)
		       ? core_propose(core, next)
		       : core_install_config(core, next);
}

void core_promote_learner(struct core *core)
{
	struct cluster_config next = core->state.config;

	if (!core_config_committed(core))
		return;
	for (unsigned i = 0; i < next.count; i++) {
		const struct peer *peer = core_peer(core, next.members[i].node);
		if (next.members[i].votes || !peer || peer->config_acked != next.number)
			continue;
		next.members[i].votes = true;
		if (core_set_config(core, &next) == 0) /* on failure, the next tick retries */
			return;
	}
}
