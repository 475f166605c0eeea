/*
 * When an elected member gives up: rules 14 to 16 of docs/internals/replication.md. Its heartbeats
 * keep its followers from voting, so it must stop them if it cannot serve. No safety rule depends
 * on these timers.
 */
#include "base/compare.h"
#include "cluster/consensus/coordination.h"
#include "cluster/consensus/core.h"

constexpr int PATIENCE_TIMEOUTS = 2; /* election timeouts without a quorum, or without progress */
constexpr int DOUBLINGS_MAX = 3;     /* of the patience, after consecutive failures of catch-up */
constexpr int FULL_TIMEOUTS = 3; /* by which a member with a full disk lets the others go first */
constexpr int YIELD_AGAIN_MS = 30000; /* each attempt reopens the store, which disrupts programs */

static uint64_t patience_ms(const struct core *core)
{
	return PATIENCE_TIMEOUTS * core->election_ms;
}

void core_resign(struct core *core, enum core_resignation why)
{
	const bool catching_up = core->phase == CORE_CATCH_UP;

	core->resigned = why;
	core_step_down(core);
	if (!catching_up)
		return;
	core->election_due_ms += patience_ms(core); /* the other members go first */
	core->catch_up_failures += core->catch_up_failures < DOUBLINGS_MAX;
}

/* ---- Full disks ------------------------------------------------------------------------------ */

bool core_is_full(const struct core *core)
{
	return core->full || core->space < CORE_SPACE_FULL;
}

void core_set_needs_room(struct core *core, bool needs_room)
{
	core->needs_room = needs_room;
	if (needs_room && core->phase >= CORE_CATCH_UP)
		core_resign(core, CORE_NEEDS_ROOM);
	else if (needs_room && core->phase != CORE_FOLLOWER)
		core_step_down(core);
}

/* The bytes that PEER has yet to store. Its round also sends segments that were removed since. */
static uint64_t owed_to(const struct core *core, const struct peer *peer)
{
	uint64_t size = core_behind(core, peer) + peer->inflight_bytes;

	for (uint32_t i = 0; peer->pinned.pin && i < core->segment_count; i++) {
		const struct segment_progress *at = &core->segments[i].at[peer - core->peers];
		if (core->segments[i].local == 0)
			size += size_minus(at->pinned, at->sent);
	}
	return size;
}

/* Before the first report, the inventory has shown what PEER has. */
void core_take_space(struct core *core, struct peer *peer, uint64_t space)
{
	if (peer->phase == PEER_REPLICATING) {
		const struct room_mark now = {.serial = ++core->room_reports,
					      .grown = size_minus(core->grown, owed_to(core, peer)),
					      .point = config_number_point(peer->config_acked)};
		peer->reported = peer->stored.serial != 0 ? peer->stored : now;
		peer->stored = now;
	}
	peer->space = space;
}

bool core_peer_is_stuck(const struct peer *peer)
{
	return peer->full || peer->phase == PEER_DIVERGED;
}

/* A full member still stands in the end: if all disks are full, deleting files needs a leader. */
uint64_t core_deferral_ms(const struct core *core)
{
	const bool defers = core_is_full(core) && cluster_config_majority(&core->state.config) > 1;

	return defers ? FULL_TIMEOUTS * core->election_ms : 0;
}

/* The voter with the most space, if a majority could commit without this member's disk. */
static uint32_t find_successor(const struct core *core)
{
	const struct peer *best = nullptr;
	unsigned count = 0;

	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		const struct peer *peer = &core->peers[i];
		if (!core_is_voter(core, peer->node) || !core_peer_is_live(core, peer) ||
		    peer->config_acked == 0 || peer->space == CORE_SPACE_UNKNOWN ||
		    peer->space < CORE_SPACE_AMPLE + core_behind(core, peer))
			continue;
		count++;
		if (!best || peer->space > best->space)
			best = peer;
	}
	/* A paired successor drops this member if it must. */
	const unsigned needed = core_is_paired(core) ? 1
						     : cluster_config_majority(&core->state.config);
	return best && count >= needed ? best->node : 0;
}

/* The patience gives garbage collection its chance. */
uint32_t core_take_successor(struct core *core)
{
	if (core->phase != CORE_LEADER || core->space >= CORE_SPACE_FULL) {
		if (core->yield_due_ms <= core->now_ms + patience_ms(core))
			core->yield_due_ms = 0;
		return 0;
	}
	if (core->yield_due_ms == 0)
		core->yield_due_ms = core->now_ms + patience_ms(core);
	const uint32_t successor = core->now_ms >= core->yield_due_ms ? find_successor(core) : 0;
	if (successor != 0)
		core->yield_due_ms = core->now_ms + YIELD_AGAIN_MS;
	return successor;
}

/* ---- Check-quorum ---------------------------------------------------------------------------- */

/* Whether this member cannot commit, while the others might. One of two voters is never replaced. */
static bool is_in_the_way(const struct core *core)
{
	const unsigned majority = cluster_config_majority(&core->state.config);
	unsigned followers = 0, others = 0;

	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		const struct peer *peer = &core->peers[i];
		const bool follows = core->now_ms < peer->follows_until_ms;
		if (!core_is_voter(core, peer->node) || (follows && core_peer_is_stuck(peer)))
			continue;
		followers += follows;
		others++;
	}
	return followers + 1 < majority && (others >= majority || !core_members_committed(core));
}

/* The patience begins when the loss is noticed, so a pause of this member does not use it up. */
static void check_quorum(struct core *core)
{
	if (!is_in_the_way(core))
		core->quorum_due_ms = 0;
	else if (core->quorum_due_ms == 0)
		core->quorum_due_ms = core->now_ms + patience_ms(core);
	else if (core->now_ms >= core->quorum_due_ms)
		core_resign(core, CORE_NO_QUORUM);
}

static bool majority_followed_since(const struct core *core, uint64_t since_ms)
{
	unsigned count = core_is_voter(core, core->node);

	for (const struct peer *peer = core->peers; peer < core->peers + MEMBERS_MAX; peer++)
		count += peer->followed_ms >= since_ms && core_is_voter(core, peer->node);
	return count >= cluster_config_majority(&core->state.config);
}

uint64_t core_majority_followed_ms(const struct core *core, uint64_t now_ms)
{
	uint64_t latest_ms = majority_followed_since(core, now_ms) ? now_ms : 0;

	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		const uint64_t followed_ms = core->peers[i].followed_ms;
		if (followed_ms > latest_ms && followed_ms < now_ms &&
		    majority_followed_since(core, followed_ms))
			latest_ms = followed_ms;
	}
	return latest_ms;
}

void core_peer_follows(struct core *core, struct peer *peer)
{
	peer->heard_ms = peer->followed_ms = core->now_ms;
	peer->follows_until_ms = core->now_ms + core->election_ms;
}

/* ---- The deadline of catch-up ---------------------------------------------------------------- */

/* The deadline grows, so that a cluster of slow disks still gets a leader. */
void core_note_progress(struct core *core)
{
	core->catch_up_due_ms = core->now_ms + (patience_ms(core) << core->catch_up_failures);
}

void core_transferring(struct core *core, uint32_t node, uint64_t now_ms)
{
	struct peer *peer = core_peer(core, node);

	core_set_time(core, now_ms);
	if (!peer || peer->phase < PEER_PROBING || core->phase < CORE_CATCH_UP)
		return;
	core_peer_follows(core, peer);
	if (peer->waits || !peer->inventoried)
		core_note_progress(core);
}

void core_check_catch_up(struct core *core)
{
	if (core->phase == CORE_CATCH_UP && core->now_ms >= core->catch_up_due_ms &&
	    cluster_config_majority(&core->state.config) > 1)
		core_resign(core, CORE_STALLED);
}

void core_check_leadership(struct core *core)
{
	if (core->phase == CORE_CATCH_UP && core->now_ms >= core->election_due_ms &&
	    core_is_outranked(core))
		core_step_down(core);
	core_check_catch_up(core);
	if (core->phase == CORE_LEADER && core_point(core) >= CORE_POINTS_MAX)
		core_step_down(core);
	if (core->phase >= CORE_CATCH_UP)
		check_quorum(core);
}
