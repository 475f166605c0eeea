/*
 * Leader election with pre-vote: rules 1 to 3 of docs/internals/replication.md. next_phase()
 * advances a candidate, and core_step_down() is the only way back to follower.
 */
#include <errno.h>

#include "base/compare.h"
#include "cluster/consensus/coordination.h"
#include "cluster/consensus/core.h"
#include "cluster/consensus/promise.h"
#include "cluster/consensus/read_lease.h"

/* xorshift64*. Randomized timeouts prevent repeated split votes. */
static uint64_t random_below(struct core *core, uint64_t limit)
{
	core->random ^= core->random >> 12;
	core->random ^= core->random << 25;
	core->random ^= core->random >> 27;
	return (core->random * 0x2545f4914f6cdd1d >> 33) % limit;
}

static void reset_election_timer(struct core *core)
{
	core->election_due_ms =
		core->now_ms + core->election_ms + random_below(core, core->election_ms);
}

/* Resets each peer, so that it is sent the first request of the new phase. */
static void enter(struct core *core, enum core_phase phase)
{
	core->phase = phase;
	core->planned = core->point_due = false;
	core->point_committed = 0;
	core->serial_gathered = 0;
	core->root_committed = core->quorum_due_ms = core->yield_due_ms = 0;
	core_withdraw(core);
	core_forget_segments(core);
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		struct peer *peer = &core->peers[i];
		core_reset_peer(core, peer);
		peer->probe_ms = peer->follows_until_ms = peer->promised_ms = 0;
		peer->inventoried = false;
		peer->lease.until_ms = 0;
		peer->last_config_term = peer->last_config_number = peer->last_acked.length = 0;
		if (peer->phase != PEER_DISCONNECTED)
			peer->phase = PEER_NEW;
	}
	reset_election_timer(core);
}

void core_step_down(struct core *core)
{
	if (core->leader == core->node)
		core->leader = 0;
	core->target = 0;
	enter(core, CORE_FOLLOWER);
}

bool core_peer_is_live(const struct core *core, const struct peer *peer)
{
	return peer->phase != PEER_DISCONNECTED && peer->heard_ms != UINT64_MAX &&
	       core->now_ms < peer->heard_ms + core->election_ms;
}

static unsigned voters_heard(const struct core *core)
{
	unsigned count = 0;

	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		count += core_peer_is_live(core, &core->peers[i]) &&
			 core_is_voter(core, core->peers[i].node);
	return count;
}

bool core_has_majority(const struct core *core)
{
	return voters_heard(core) + core_is_voter(core, core->node) >=
	       cluster_config_majority(&core->state.config);
}

bool core_others_can_elect(const struct core *core)
{
	return voters_heard(core) >= cluster_config_majority(&core->state.config);
}

/* ---- The candidate --------------------------------------------------------------------------- */

static bool is_elected(const struct core *core)
{
	unsigned votes = core_is_voter(core, core->node);

	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		votes += core->peers[i].voted && core_is_voter(core, core->peers[i].node);
	return votes >= cluster_config_majority(&core->state.config);
}

static void begin_term(struct core *core)
{
	struct member_state next = core->state;

	next.term = core->pre_vote_term;
	next.vote = core->node;
	if (core_save(core, &next) < 0) {
		core_step_down(core);
		return;
	}
	core->leader = 0;
	core->connection = 0;
	enter(core, CORE_CANDIDATE);
}

/* Rule R5 of read_lease.h. A transfer ends the old leader's own lease, but not those that it has granted. */
static void outlast_read_leases(struct core *core)
{
	core->reads.elected_ms = core->now_ms;
	core->reads.start_ms = core->promises.start_ms;
	if (core->promises.transfer_term == core->state.term)
		core->reads.start_ms = max_u64(core->reads.start_ms, core->now_ms + READ_LEASE_MS);
}

static void next_phase(struct core *core)
{
	if (core->phase == CORE_PRE_CANDIDATE && is_elected(core))
		begin_term(core);
	if (core->phase == CORE_CANDIDATE && is_elected(core)) {
		core->leader = core->node;
		promise_begin_term(core);
		outlast_read_leases(core);
		core->target = 0;
		enter(core, CORE_CATCH_UP);
		core_note_progress(core);
	}
}

uint64_t core_next_term(const struct core *core)
{
	return (core->term_seen > core->state.term ? core->term_seen : core->state.term) + 1;
}

void core_appoint(struct core *core, uint64_t term)
{
	core->pre_vote_term = term;
	enter(core, CORE_PRE_CANDIDATE);
	next_phase(core);
}

static void start_pre_vote(struct core *core)
{
	core_appoint(core, core_next_term(core));
}

/* A deposed leader must first close its store: catch-up needs it open as a follower. */
bool core_may_run(const struct core *core)
{
	return core_is_voter(core, core->node) && !(core->source && core->writable) &&
	       !core->commit.diverged && !core->needs_room;
}

bool core_can_be_appointed(const struct core *core)
{
	return core->phase == CORE_FOLLOWER && core_may_run(core) && !core_hears_leader(core);
}

/*
 * A sole voter has no rival, so it needs no coordinator. Two voters lose their leader whenever one of
 * them restarts while the coordinator is down, so they then elect without it.
 */
static bool appoints_itself(const struct core *core)
{
	return !core_uses_etcd(core) || cluster_config_majority(&core->state.config) == 1 ||
	       (core->coordinator_down && core_partner(core) != 0);
}

static uint64_t candidacy_ms(const struct core *core)
{
	return core->election_due_ms + core_deferral_ms(core);
}

void core_tick(struct core *core, uint64_t now_ms, uint64_t *ret)
{
	core_set_time(core, now_ms);
	if (core->phase < CORE_CATCH_UP && now_ms >= candidacy_ms(core)) {
		core->target = 0;
		if (core_may_run(core) && appoints_itself(core))
			start_pre_vote(core);
		else if (core->phase != CORE_FOLLOWER)
			core_step_down(core);
		else
			reset_election_timer(core);
	}
	core_check_leadership(core);
	if (core->phase == CORE_LEADER) {
		core_check_proposal(core);
		core_promote_learner(core);
		core_bound_table(core);
		core_advance_point(core);
	}
	*ret = core->phase < CORE_CATCH_UP ? candidacy_ms(core) : now_ms + CORE_PING_MS;
}

/* ---- Leadership transfer --------------------------------------------------------------------- */

void core_transfer(struct core *core, uint32_t node)
{
	core->target = node;
}

/* Steps down at once, since a further heartbeat would cancel the target's election. */
static void send_timeout_now(struct core *core, struct core_step *ret)
{
	ret->action = CORE_SEND;
	ret->message = (struct message){.type = MESSAGE_TIMEOUT_NOW};
	core_step_down(core);
}

void core_timeout_now(struct core *core)
{
	core->leader = 0;
	core->connection = 0;
	if (!core_may_run(core))
		return;
	core->target = core->node;
	start_pre_vote(core);
}

/* ---- Connections ----------------------------------------------------------------------------- */

bool core_wants(const struct core *core, uint32_t node)
{
	return core->phase != CORE_FOLLOWER && node != core->node &&
	       cluster_config_find(&core->state.config, node);
}

void core_connected(struct core *core, uint32_t node, uint64_t version, uint64_t now_ms)
{
	struct peer *peer = core_peer(core, node);

	core_set_time(core, now_ms);
	if (!peer)
		return;
	core_reset_peer(core, peer);
	peer->barrier = peer->acked = 0;
	peer->version = version;
	peer->commit = (struct commit_record){};
	peer->space = CORE_SPACE_UNKNOWN;
	peer->reported = peer->stored = (struct room_mark){};
	peer->phase = PEER_NEW;
	peer->heard_ms = now_ms;
	peer->probe_ms = 0;
}

void core_disconnected(struct core *core, uint32_t node)
{
	struct peer *peer = core_peer(core, node);

	if (!peer)
		return;
	/* Another peer must supply the data that was planned from this one. */
	if (core->phase == CORE_CATCH_UP && peer->phase == PEER_PROBED)
		core->planned = false;
	core_reset_peer(core, peer);
	peer->phase = PEER_DISCONNECTED;
}

static void vote_message(const struct core *core, struct message *ret)
{
	*ret = (struct message){
		.type = MESSAGE_VOTE,
		.flags = (core->phase == CORE_PRE_CANDIDATE ? MESSAGE_PRE_VOTE : 0) |
			 (core->target == core->node ? MESSAGE_TRANSFER : 0),
		.term = core->phase == CORE_PRE_CANDIDATE ? core->pre_vote_term : core->state.term,
		.config_term = core->state.config.term,
		.config_number = core->state.config.number,
	};
}

/* The first request of each phase: VOTE or LEAD. */
static bool first_request(struct core *core, struct peer *peer, struct core_step *ret)
{
	if (peer->phase != PEER_NEW || core->now_ms < peer->probe_ms)
		return false;
	if (core->phase < CORE_CATCH_UP)
		vote_message(core, &ret->message);
	else
		ret->message = (struct message){.type = MESSAGE_LEAD, .term = core->state.term};
	ret->action = CORE_SEND;
	peer->phase = PEER_PROBING;
	return true;
}

static void send_grant(struct peer *peer, struct core_step *ret)
{
	ret->action = CORE_SEND;
	ret->message = (struct message){.type = MESSAGE_LEASE,
					.from = peer->lease.grant_from_ms,
					.to = peer->lease.grant_to_ms};
	peer->lease.grant_to_ms = 0;
}

static void ping(struct core *core, struct peer *peer, struct core_step *ret)
{
	uint64_t due = peer->sent_ms + CORE_PING_MS;

	if (core->phase < CORE_CATCH_UP)
		return;
	if (core->now_ms >= due) {
		ret->action = CORE_SEND;
		ret->message = (struct message){
			.type = peer->phase == PEER_DIVERGED ? MESSAGE_DIVERGED : MESSAGE_PING};
	} else if (due < ret->until_ms) {
		ret->until_ms = due;
	}
}

void core_next(struct core *core, uint32_t node, uint64_t now_ms, struct core_step *ret)
{
	struct peer *peer = core_peer(core, node);

	core_set_time(core, now_ms);
	core_check_catch_up(core); /* the thread that ticks may hang in its last flush */
	*ret = (struct core_step){.action = CORE_WAIT, .until_ms = now_ms + CORE_PING_MS};
	if (!peer || peer->phase == PEER_DISCONNECTED || core->phase == CORE_FOLLOWER) {
		ret->action = CORE_CLOSE;
		return;
	}
	if (peer->phase == PEER_NEW && peer->probe_ms > now_ms)
		ret->until_ms = peer->probe_ms;
	if (!first_request(core, peer, ret)) {
		if (core->phase == CORE_CATCH_UP)
			core_next_catch_up(core, peer, ret);
		else if (core->phase == CORE_LEADER && core->target == node)
			send_timeout_now(core, ret);
		else if (core_grant_is_due(peer))
			send_grant(peer, ret);
		else if (core->phase == CORE_LEADER && !core_next_commit(core, peer, ret))
			core_next_replication(core, peer, ret);
	}
	if (ret->action == CORE_WAIT)
		ping(core, peer, ret);
	if (ret->action != CORE_WAIT)
		peer->sent_ms = now_ms;
	promise_stamp(core, &ret->message);
}

/* ---- Replies --------------------------------------------------------------------------------- */

static void voted(struct core *core, struct peer *peer, const struct message *message)
{
	bool pre_vote = message->flags & MESSAGE_PRE_VOTE;

	if (message->number > core->term_seen)
		core->term_seen = message->number;
	core->removed |= (message->flags & MESSAGE_REMOVED) != 0;
	if (core->phase != (pre_vote ? CORE_PRE_CANDIDATE : CORE_CANDIDATE) ||
	    message->term != (pre_vote ? core->pre_vote_term : core->state.term))
		return; /* a reply to an earlier request */
	peer->voted = message->flags & MESSAGE_GRANTED;
	next_phase(core);
}

static int take_digests(struct peer *peer, const struct message *message, struct slice *tail)
{
	if (message->to > MESSAGE_ROOT_DIGESTS_MAX)
		return -EBADMSG;
	for (uint64_t i = 0; i < message->to; i++) {
		int r = message_take_root_digest(tail, &peer->roots[i]);
		if (r < 0)
			return r;
		peer->root_count = (unsigned)i + 1;
	}
	return 0;
}

/* The first INVENTORY message carries the roots; all carry segments. */
static int handle_inventory(struct core *core, struct peer *peer, const struct message *message)
{
	struct slice tail = message->tail;
	size_t slot = (size_t)(peer - core->peers);

	if (peer->phase != PEER_PROBING || core->phase < CORE_CATCH_UP ||
	    message->term != core->state.term)
		return 0;
	core_peer_follows(core, peer);
	if (message->flags & MESSAGE_LATER) {
		peer->phase = PEER_NEW;
		peer->probe_ms = core->now_ms + CORE_LATER_MS;
		return 0;
	}
	peer->config_term = message->config_term;
	peer->config_number = message->config_number;
	peer->full = message->flags & MESSAGE_FULL;
	peer->adopts = message->flags & MESSAGE_ADOPTS;
	/* Rule 4. Other peers are probed again when the store is reopened for writing. */
	const bool relevant = core->phase == CORE_LEADER || core_compare_point(core, peer) == 0;
	int r = take_digests(peer, message, &tail);
	while (r == 0 && relevant && tail.size > 0) {
		struct source_segment info;
		struct segment *segment;
		r = message_take_segment(&tail, &info);
		if (r == 0)
			r = core_add_segment(core, &info, false, &segment);
		if (r == 0 && segment) {
			segment->at[slot].sent = info.length;
			core_set_match(core, peer, segment, info.length);
		} else if (r == 0) {
			core_segment(core, &info.uuid)->at[slot].obsolete = true;
		}
	}
	if (!peer->inventoried)
		core_note_progress(core);
	if (r < 0 || message->flags & MESSAGE_MORE)
		return r;
	peer->inventoried = true;
	if (peer->probe_again)
		core_probe_again(core, peer);
	else
		peer->phase = PEER_PROBED;
	return 0;
}

int core_handle_reply(struct core *core, uint32_t node, const struct message *message,
		      uint64_t now_ms)
{
	struct peer *peer = core_peer(core, node);

	core_set_time(core, now_ms);
	if (!peer || peer->phase == PEER_DISCONNECTED)
		return -ESTALE;
	peer->heard_ms = now_ms;
	promise_take_reply(core, peer, message);
	switch (message->type) {
	case MESSAGE_VOTED:
		voted(core, peer, message);
		return 0;
	case MESSAGE_INVENTORY:
		return handle_inventory(core, peer, message);
	case MESSAGE_ACK:
		if (message->number > peer->barrier)
			return -EBADMSG;
		core_peer_follows(core, peer);
		core_handle_ack(core, peer, message->number);
		return 0;
	case MESSAGE_COMMIT:
		if (commit_record_read(message->tail, &peer->commit) < 0)
			return -EBADMSG;
		core_gather_serial(core, &peer->commit);
		return 0;
	case MESSAGE_SPACE:
		core_peer_follows(core, peer);
		core_take_space(core, peer, message->number);
		return 0;
	case MESSAGE_ASK_LEASE: /* the handler passes it to read_lease.c */
		return 0;
	case MESSAGE_REFUSED:
		if (message->term > core->term_seen)
			core->term_seen = message->term;
		if (message->term > core->state.term && core->phase != CORE_FOLLOWER)
			core_step_down(core);
		return -ESTALE;
	default:
		return -EBADMSG;
	}
}

/* ---- The voter and the follower -------------------------------------------------------------- */

bool core_hears_leader(const struct core *core)
{
	if (core->phase >= CORE_CATCH_UP)
		return core_has_majority(core);
	return core->leader != 0 && core->now_ms < core->heard_ms + core->election_ms;
}

/* Rule 2: the winner must have been in sync with the last leader that acknowledged anything. */
static bool may_elect(const struct core *core, uint32_t from, const struct message *message)
{
	struct cluster_config config = {.term = message->config_term,
					.number = message->config_number};
	bool succeeds = (message->flags & MESSAGE_TRANSFER) &&
			message->term == core->state.term + 1;

	/* Voter status is not checked here: the candidate's newer configuration decides it. */
	if (core_hears_leader(core) && !succeeds)
		return false;
	if (cluster_config_compare(&config, &core->state.config) < 0)
		return false;
	return message->term > core->state.term ||
	       (message->term == core->state.term &&
		(core->state.vote == 0 || core->state.vote == from));
}

static bool was_removed(const struct core *core, uint32_t node, const struct message *message)
{
	struct cluster_config config = {.term = message->config_term,
					.number = message->config_number};

	return !cluster_config_find(&core->state.config, node) &&
	       cluster_config_compare(&config, &core->state.config) < 0;
}

void core_vote(struct core *core, uint32_t from, const struct message *message, uint64_t now_ms,
	       struct message *ret)
{
	bool pre_vote = message->flags & MESSAGE_PRE_VOTE;

	core_set_time(core, now_ms);
	const bool removed = core_is_removed(core, from);
	if (message->term > core->term_seen && !pre_vote && !removed)
		core->term_seen = message->term;
	bool grants = !removed && may_elect(core, from, message);
	if (grants && !pre_vote) {
		struct member_state next = core->state;
		next.term = message->term;
		next.vote = from;
		grants = core_save(core, &next) == 0;
		if (grants) {
			core->leader = 0;
			core->connection = 0;
			core_step_down(core);
		}
	}
	*ret = (struct message){
		.type = MESSAGE_VOTED,
		.flags = (pre_vote ? MESSAGE_PRE_VOTE : 0) | (grants ? MESSAGE_GRANTED : 0) |
			 (removed || was_removed(core, from, message) ? MESSAGE_REMOVED : 0),
		.term = message->term,
		.number = core->state.term};
}

int core_accept_leader(struct core *core, uint32_t from, uint64_t term, uint64_t connection,
		       uint64_t now_ms)
{
	core_set_time(core, now_ms);
	if (term < core->state.term || (term == core->state.term && core->leader == core->node))
		return -ESTALE;
	if (core_is_removed(core, from))
		return -ESTALE;
	if (term > core->state.term) {
		struct member_state next = core->state;
		next.term = term;
		next.vote = from; /* this term's election is over */
		int r = core_save(core, &next);
		if (r < 0)
			return r;
	}
	core->leader = from;
	core->heard_ms = core->now_ms;
	core->connection = connection;
	core->synced = false;
	core_step_down(core);
	return 0;
}

bool core_is_led_by(const struct core *core, uint64_t connection)
{
	return connection == core->connection;
}

bool core_follows(struct core *core, uint64_t connection, uint64_t now_ms)
{
	core_set_time(core, now_ms);
	if (!core_is_led_by(core, connection))
		return false;
	core->heard_ms = core->now_ms;
	if (core->phase == CORE_FOLLOWER)
		reset_election_timer(core);
	else
		core_step_down(core); /* the leader is alive: abandon the pre-vote */
	return true;
}

int core_accept_config(struct core *core, uint64_t connection, const struct cluster_config *config)
{
	struct member_state next = core->state;

	if (connection != core->connection)
		return -ESTALE;
	next.config = *config;
	int r = cluster_config_compare(config, &core->state.config) == 0 ? 0
									 : core_save(core, &next);
	if (r == 0) {
		core_assign_slots(core);
		core->synced = core->pair_agreed = true;
		core->full = false;
		core->catch_up_failures = 0;
	}
	return r;
}
