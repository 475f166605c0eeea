/*
 * Leader election with pre-vote: rules 1 to 3 of docs/internals/replication.md. next_phase()
 * advances a candidate, and core_step_down() is the only way back to follower.
 */
#include <errno.h>

#include "base/mutation.h"
#include "cluster/consensus/core.h"

/* xorshift64*. Randomized timeouts prevent repeated split votes. */
static uint64_t random_below(struct core *core, uint64_t limit)
{
	core->random ^= core->random >> 12;
	core->random ^= core->random << 25;
	core->random ^= core->random >> 27;
	return (core->random * 0x2545f4914f6cdd1d >> 33) % limit;
}

static void set_alarm(struct core *core)
{
	core->alarm_ms = core->now_ms + core->election_ms + random_below(core, core->election_ms);
}

/* Resets each peer, so that it is sent the first request of the new phase. */
static void enter(struct core *core, enum core_phase phase)
{
	core->phase = phase;
	core->planned = false;
	core_forget_segments(core);
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		struct peer *peer = &core->peers[i];
		core_forget(core, peer);
		peer->ask_ms = 0;
		if (peer->phase != PEER_AWAY)
			peer->phase = PEER_NEW;
	}
	set_alarm(core);
}

void core_step_down(struct core *core)
{
	if (core->writer == core->node)
		core->writer = 0;
	core->heir = 0;
	enter(core, CORE_FOLLOWS);
}

bool core_hears(const struct core *core, const struct peer *peer)
{
	return peer->phase != PEER_AWAY && peer->heard_ms != UINT64_MAX &&
	       core->now_ms < peer->heard_ms + core->election_ms;
}

static unsigned voters_heard(const struct core *core)
{
	unsigned count = 0;

	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		count += core_hears(core, &core->peers[i]) &&
			 core_is_voter(core, core->peers[i].node);
	return count;
}

bool core_has_majority(const struct core *core)
{
	return voters_heard(core) + core_is_voter(core, core->node) >=
	       member_list_majority(&core->state.list);
}

bool core_others_can_elect(const struct core *core)
{
	return voters_heard(core) >= member_list_majority(&core->state.list);
}

/* ---- The candidate --------------------------------------------------------------------------- */

static bool is_elected(const struct core *core)
{
	unsigned votes = core_is_voter(core, core->node);

	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		votes += core->peers[i].voted && core_is_voter(core, core->peers[i].node);
	return votes >= member_list_majority(&core->state.list);
}

static void begin_term(struct core *core)
{
	struct member_state next = core->state;

	next.term = core->term_asked;
	next.vote = core->node;
	if (core_save(core, &next) < 0) {
		core_step_down(core);
		return;
	}
	core->writer = 0;
	core->connection = 0;
	enter(core, CORE_RUNS);
}

static void next_phase(struct core *core)
{
	if (core->phase == CORE_ASKS && is_elected(core))
		begin_term(core);
	if (core->phase == CORE_RUNS && is_elected(core)) {
		core->writer = core->node;
		core->heir = 0;
		enter(core, CORE_GATHERS);
	}
}

static void ask(struct core *core)
{
	core->term_asked =
		(core->term_seen > core->state.term ? core->term_seen : core->state.term) + 1;
	enter(core, CORE_ASKS);
	next_phase(core);
}

/* A deposed leader must first close its store: catch-up needs it open as a follower. */
static bool may_run(const struct core *core)
{
	return core_is_voter(core, core->node) && !(core->source && core->writable);
}

void core_tick(struct core *core, uint64_t now_ms, uint64_t *ret)
{
	core->now_ms = now_ms;
	if (core->phase < CORE_GATHERS && now_ms >= core->alarm_ms) {
		core->heir = 0;
		if (may_run(core))
			ask(core);
		else
			set_alarm(core);
	}
	if (core->phase == CORE_LEADS)
		core_promote(core);
	*ret = core->phase < CORE_GATHERS ? core->alarm_ms : now_ms + CORE_PING_MS;
}

/* ---- Leadership transfer --------------------------------------------------------------------- */

void core_hand_over(struct core *core, uint32_t node)
{
	core->heir = node;
}

/* Steps down at once, since a further heartbeat would cancel the target's election. */
static void tell_heir(struct core *core, struct core_step *ret)
{
	ret->action = CORE_SEND;
	ret->message = (struct message){.type = MESSAGE_SUCCEED};
	core_step_down(core);
}

void core_succeed(struct core *core)
{
	core->writer = 0;
	core->connection = 0;
	if (!may_run(core))
		return;
	core->heir = core->node;
	ask(core);
}

/* ---- Connections ----------------------------------------------------------------------------- */

bool core_wants(const struct core *core, uint32_t node)
{
	return core->phase != CORE_FOLLOWS && node != core->node &&
	       member_list_find(&core->state.list, node);
}

void core_connected(struct core *core, uint32_t node, uint64_t version, uint64_t now_ms)
{
	struct peer *peer = core_peer(core, node);

	core->now_ms = now_ms;
	if (!peer)
		return;
	core_forget(core, peer);
	peer->mark = peer->answered = 0;
	peer->version = version;
	peer->phase = PEER_NEW;
	peer->heard_ms = now_ms;
	peer->ask_ms = 0;
}

void core_disconnected(struct core *core, uint32_t node)
{
	struct peer *peer = core_peer(core, node);

	if (!peer)
		return;
	/* Another peer must supply the data that was planned from this one. */
	if (core->phase == CORE_GATHERS && peer->phase == PEER_MET)
		core->planned = false;
	core_forget(core, peer);
	peer->phase = PEER_AWAY;
}

static void vote_message(const struct core *core, struct message *ret)
{
	*ret = (struct message){
		.type = MESSAGE_VOTE,
		.flags = (core->phase == CORE_ASKS ? MESSAGE_ASKS : 0) |
			 (core->heir == core->node ? MESSAGE_HEIR : 0),
		.term = core->phase == CORE_ASKS ? core->term_asked : core->state.term,
		.list_term = core->state.list.term,
		.list_number = core->state.list.number,
	};
}

/* The first request of each phase: VOTE or LEAD. */
static bool next_question(struct core *core, struct peer *peer, struct core_step *ret)
{
	if (peer->phase != PEER_NEW || core->now_ms < peer->ask_ms)
		return false;
	if (core->phase < CORE_GATHERS)
		vote_message(core, &ret->message);
	else
		ret->message = (struct message){.type = MESSAGE_LEAD, .term = core->state.term};
	ret->action = CORE_SEND;
	peer->phase = PEER_ASKED;
	return true;
}

static void ping(struct core *core, struct peer *peer, struct core_step *ret)
{
	uint64_t due = peer->sent_ms + CORE_PING_MS;

	if (core->phase < CORE_GATHERS)
		return;
	if (core->now_ms >= due) {
		ret->action = CORE_SEND;
		ret->message = (struct message){.type = MESSAGE_PING};
	} else if (due < ret->until_ms) {
		ret->until_ms = due;
	}
}

void core_next(struct core *core, uint32_t node, uint64_t now_ms, struct core_step *ret)
{
	struct peer *peer = core_peer(core, node);

	core->now_ms = now_ms;
	*ret = (struct core_step){.action = CORE_WAIT, .until_ms = now_ms + CORE_PING_MS};
	if (!peer || peer->phase == PEER_AWAY || core->phase == CORE_FOLLOWS) {
		ret->action = CORE_CLOSE;
		return;
	}
	if (peer->phase == PEER_NEW && peer->ask_ms > now_ms)
		ret->until_ms = peer->ask_ms;
	if (!next_question(core, peer, ret)) {
		if (core->phase == CORE_GATHERS)
			core_next_gather(core, peer, ret);
		else if (core->phase == CORE_LEADS && core->heir == node)
			tell_heir(core, ret);
		else if (core->phase == CORE_LEADS)
			core_next_copy(core, peer, ret);
	}
	if (ret->action == CORE_WAIT)
		ping(core, peer, ret);
	if (ret->action != CORE_WAIT)
		peer->sent_ms = now_ms;
}

/* ---- Replies --------------------------------------------------------------------------------- */

static void voted(struct core *core, struct peer *peer, const struct message *message)
{
	bool asks = message->flags & MESSAGE_ASKS;

	if (message->number > core->term_seen)
		core->term_seen = message->number;
	core->removed |= (message->flags & MESSAGE_REMOVED) != 0;
	if (core->phase != (asks ? CORE_ASKS : CORE_RUNS) ||
	    message->term != (asks ? core->term_asked : core->state.term))
		return; /* a reply to an earlier request */
	peer->voted = message->flags & MESSAGE_GRANTED;
	next_phase(core);
}

static int take_sums(struct peer *peer, const struct message *message, struct slice *tail)
{
	if (message->to > MESSAGE_ROOT_SUMS_MAX)
		return -EBADMSG;
	for (uint64_t i = 0; i < message->to; i++) {
		int r = message_take_root_sum(tail, &peer->roots[i]);
		if (r < 0)
			return r;
		peer->root_count = (unsigned)i + 1;
	}
	return 0;
}

/* The first INVENTORY message carries the roots; all carry segments. */
static int has(struct core *core, struct peer *peer, const struct message *message)
{
	struct slice tail = message->tail;
	size_t slot = (size_t)(peer - core->peers);

	if (peer->phase != PEER_ASKED || core->phase < CORE_GATHERS ||
	    message->term != core->state.term)
		return 0;
	if (message->flags & MESSAGE_LATER) {
		peer->phase = PEER_NEW;
		peer->ask_ms = core->now_ms + CORE_LATER_MS;
		return 0;
	}
	peer->followed = message->list_term;
	int r = take_sums(peer, message, &tail);
	while (r == 0 && tail.size > 0) {
		struct source_segment info;
		struct segment *segment;
		r = message_take_segment(&tail, &info);
		if (r == 0)
			r = core_add_segment(core, &info, false, &segment);
		if (r == 0 && segment)
			segment->at[slot].has = segment->at[slot].sent = info.length;
	}
	if (r < 0 || message->flags & MESSAGE_MORE)
		return r;
	if (peer->again)
		core_meet_again(core, peer);
	else
		peer->phase = PEER_MET;
	return 0;
}

int core_answered(struct core *core, uint32_t node, const struct message *message, uint64_t now_ms)
{
	struct peer *peer = core_peer(core, node);

	core->now_ms = now_ms;
	if (!peer || peer->phase == PEER_AWAY)
		return -ESTALE;
	peer->heard_ms = now_ms;
	switch (message->type) {
	case MESSAGE_VOTED:
		voted(core, peer, message);
		return 0;
	case MESSAGE_HAVE:
		return has(core, peer, message);
	case MESSAGE_DONE:
		if (message->number > peer->mark)
			return -EBADMSG;
		core_done_mark(core, peer, message->number);
		return 0;
	case MESSAGE_REFUSED:
		if (message->term > core->term_seen)
			core->term_seen = message->term;
		if (message->term > core->state.term && core->phase != CORE_FOLLOWS)
			core_step_down(core);
		return -ESTALE;
	default:
		return -EBADMSG;
	}
}

/* ---- The voter and the follower -------------------------------------------------------------- */

static bool hears_writer(const struct core *core)
{
	if (core->phase >= CORE_GATHERS)
		return core_has_majority(core);
	return core->writer != 0 && core->now_ms < core->heard_ms + core->election_ms;
}

/* Rule 2: the winner must have been in sync with the last leader that acknowledged anything. */
static bool may_elect(const struct core *core, uint32_t from, const struct message *message)
{
	struct member_list list = {.term = message->list_term, .number = message->list_number};
	bool succeeds = (message->flags & MESSAGE_HEIR) && message->term == core->state.term + 1;

	/* Voter status is not checked here: the candidate's newer configuration decides it. */
	if (hears_writer(core) && !succeeds)
		return false;
	if (member_list_compare(&list, &core->state.list) < 0 &&
	    !mutated(MUTATE_CLUSTER_ELECTS_BEHIND))
		return false;
	return message->term > core->state.term ||
	       (message->term == core->state.term &&
		(core->state.vote == 0 || core->state.vote == from ||
		 mutated(MUTATE_CLUSTER_VOTES_TWICE)));
}

static bool was_removed(const struct core *core, uint32_t node, const struct message *message)
{
	struct member_list list = {.term = message->list_term, .number = message->list_number};

	return !member_list_find(&core->state.list, node) &&
	       member_list_compare(&list, &core->state.list) < 0;
}

void core_vote(struct core *core, uint32_t from, const struct message *message, uint64_t now_ms,
	       struct message *ret)
{
	bool asks = message->flags & MESSAGE_ASKS;

	core->now_ms = now_ms;
	if (message->term > core->term_seen && !asks)
		core->term_seen = message->term;
	bool grants = may_elect(core, from, message);
	if (grants && !asks) {
		struct member_state next = core->state;
		next.term = message->term;
		next.vote = from;
		grants = core_save(core, &next) == 0;
		if (grants) {
			core->writer = 0;
			core->connection = 0;
			core_step_down(core);
		}
	}
	*ret = (struct message){.type = MESSAGE_VOTED,
				.flags = (asks ? MESSAGE_ASKS : 0) |
					 (grants ? MESSAGE_GRANTED : 0) |
					 (was_removed(core, from, message) ? MESSAGE_REMOVED : 0),
				.term = message->term,
				.number = core->state.term};
}

int core_led(struct core *core, uint32_t from, uint64_t term, uint64_t connection, uint64_t now_ms)
{
	core->now_ms = now_ms;
	if (term < core->state.term || (term == core->state.term && core->writer == core->node))
		return -ESTALE;
	if (term > core->state.term) {
		struct member_state next = core->state;
		next.term = term;
		next.vote = from; /* this term's election is over */
		int r = core_save(core, &next);
		if (r < 0)
			return r;
	}
	core->writer = from;
	core->heard_ms = now_ms;
	core->connection = connection;
	core_step_down(core);
	return 0;
}

bool core_follows(struct core *core, uint64_t connection, uint64_t now_ms)
{
	core->now_ms = now_ms;
	if (connection != core->connection)
		return mutated(MUTATE_CLUSTER_ANSWERS_OLD_TERM);
	core->heard_ms = now_ms;
	if (core->phase == CORE_FOLLOWS)
		set_alarm(core);
	else
		core_step_down(core); /* the leader is alive: abandon the pre-vote */
	return true;
}

int core_is_level(struct core *core, uint64_t connection, const struct member_list *list)
{
	struct member_state next = core->state;

	if (connection != core->connection)
		return -ESTALE;
	next.list = *list;
	if (member_list_compare(list, &core->state.list) == 0)
		return 0;
	int r = core_save(core, &next);
	if (r == 0)
		core_place_peers(core);
	return r;
}
