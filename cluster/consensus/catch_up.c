/*
 * Leader catch-up, rule 4 of docs/internals/replication.md: an elected member fetches the data that
 * it lacks before it accepts writes.
 *
 * Once a majority has sent its inventory, each segment is requested from the peer with the longest
 * copy. If such a peer disconnects, the plan is rebuilt.
 */

#include "cluster/consensus/core.h"

/* Only a peer at the same point can hold acknowledged data that we lack. */
static bool counts(const struct core *core, const struct peer *peer)
{
	return peer->phase == PEER_PROBED && core_compare_point(core, peer) == 0;
}

/*
 * Peers at a newer point do not count: they did not elect this member, and may be the
 * only ones of their majority that have replied.
 */
static bool majority_probed(const struct core *core)
{
	unsigned count = core_is_voter(core, core->node);

	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		count += core->peers[i].phase == PEER_PROBED &&
			 core_compare_point(core, &core->peers[i]) <= 0 &&
			 core_is_voter(core, core->peers[i].node);
	return count >= cluster_config_majority(&core->state.config);
}

bool core_is_outranked(const struct core *core)
{
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		if (core->peers[i].phase == PEER_PROBED &&
		    core_compare_point(core, &core->peers[i]) > 0)
			return !majority_probed(core);
	return false;
}

/* The peer with the longest copy of SEGMENT, if that is longer than the local one. */
static struct peer *best_of(struct core *core, const struct segment *segment)
{
	struct peer *best = nullptr;
	uint64_t most = segment->local;

	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		if (!counts(core, &core->peers[i]) || segment->at[i].match <= most)
			continue;
		best = &core->peers[i];
		most = segment->at[i].match;
	}
	return best;
}

static struct peer *best_of_roots(struct core *core)
{
	struct peer *best = nullptr;
	uint64_t newest = core->root.seq;

	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		struct peer *peer = &core->peers[i];
		if (!counts(core, peer) || peer->root_count == 0 || peer->roots[0].seq <= newest)
			continue;
		best = peer;
		newest = peer->roots[0].seq;
	}
	return best;
}

/* Queues each incomplete segment at the peer that will supply it. */
static int plan(struct core *core)
{
	int r = core_load_segments(core);

	core->segments_left = 0;
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		core->peers[i].work.count = 0;
		core->peers[i].waits = false;
	}
	for (uint32_t i = 0; r == 0 && i < core->segment_count; i++) {
		const struct work work = {.kind = WORK_BYTES, .segment = i};
		struct peer *best = best_of(core, &core->segments[i]);
		if (!best)
			continue;
		r = core_push(&best->work, &work);
		core->segments_left++;
	}
	return r;
}

bool core_is_catching_up(const struct core *core)
{
	return core->phase == CORE_CATCH_UP;
}

static bool lacks_nothing(struct core *core)
{
	return cluster_config_majority(&core->state.config) == 1 ||
	       (core->planned && core->segments_left == 0 && !best_of_roots(core));
}

bool core_has_caught_up(struct core *core)
{
	if (core->phase != CORE_CATCH_UP)
		return false;
	if (!core->planned && core->source && !core->writable && majority_probed(core))
		core->planned = plan(core) == 0;
	return lacks_nothing(core);
}

void core_finish_catch_up(struct core *core)
{
	const struct cluster_config base = core->state.config;
	struct member_state next = core->state;

	/* The new term makes this configuration supersede all others. */
	next.config.term = next.term;
	next.config.number = config_number_membership(next.config.number) + 1;
	if (core->phase != CORE_CATCH_UP)
		return;
	if (core_save(core, &next) < 0) {
		core_resign(core, CORE_CANNOT_STORE);
		return;
	}
	core->phase = CORE_LEADER;
	core->catch_up_failures = 0;
	core->full = false;
	core_record_election(core, &base);
}

/* ---- Requests -------------------------------------------------------------------------------- */

static bool next_bytes(struct core *core, struct peer *peer, struct message *ret)
{
	if (peer->work.count == 0)
		return false;
	struct segment *segment = &core->segments[peer->work.items[peer->work.first].segment];
	uint64_t left = segment->at[peer - core->peers].match - segment->local;
	*ret = (struct message){
		.type = MESSAGE_GET,
		.uuid = segment->info.uuid,
		.from = segment->local,
		.to = segment->local + (left < CORE_CHUNK_MAX ? left : CORE_CHUNK_MAX),
	};
	return true;
}

/* Roots are fetched last, because they point into the segments. */
static bool next_roots(struct core *core, struct peer *peer, struct message *ret)
{
	if (core->segments_left > 0 || best_of_roots(core) != peer)
		return false;
	uint64_t left = peer->roots[0].seq - core->root.seq;
	*ret = (struct message){
		.type = MESSAGE_GET_ROOTS,
		.from = core->root.seq > MESSAGE_ROOT_DIGESTS_MAX
				? core->root.seq - MESSAGE_ROOT_DIGESTS_MAX
				: 1,
		.to = core->root.seq + 1 + (left < CORE_ROOTS_CHUNK ? left : CORE_ROOTS_CHUNK),
	};
	return true;
}

void core_next_catch_up(struct core *core, struct peer *peer, struct core_step *ret)
{
	if (!core->planned || peer->phase != PEER_PROBED || peer->waits)
		return;
	if (next_bytes(core, peer, &ret->message) || next_roots(core, peer, &ret->message)) {
		ret->action = CORE_SEND;
		peer->waits = true;
	}
}

static void copied_bytes(struct core *core, struct peer *peer, const struct uuid *uuid,
			 uint64_t end)
{
	struct segment *segment = core_segment(core, uuid);

	if (!segment || peer->work.count == 0 ||
	    segment != &core->segments[peer->work.items[peer->work.first].segment])
		return; /* a reply to an earlier plan */
	struct segment_progress *at = &segment->at[peer - core->peers];
	if (end <= segment->local) {
		/* The peer has deleted it since its inventory; another peer may have it. */
		core_set_match(core, peer, segment, 0);
		core->planned = false;
		return;
	}
	core_set_local(core, segment, end);
	core_note_progress(core);
	if (end < at->match)
		return;
	peer->work.first = (peer->work.first + 1) % peer->work.capacity;
	peer->work.count--;
	core->segments_left--;
}

void core_fetched(struct core *core, uint32_t node, const struct uuid *segment, uint64_t end)
{
	struct peer *peer = core_peer(core, node);

	if (!peer || core->phase != CORE_CATCH_UP || !core->planned)
		return;
	peer->waits = false;
	core_peer_follows(core, peer);
	if (segment) {
		copied_bytes(core, peer, segment, end);
	} else if (end > core->root.seq) {
		core->root.seq = end;
		core_note_progress(core);
	} else {
		peer->root_count = 0; /* the peer no longer has these roots */
	}
}
