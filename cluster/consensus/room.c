/* Estimates the room of the followers from their reports; see room.h. */
#include "cluster/consensus/room.h"

#include "base/compare.h"
#include "cluster/consensus/coordination.h"

constexpr int OVERHEAD_SHARE = 32; /* checksums and indexes take less than this part of the data */

static_assert(MEMBERS_MAX <= ROOM_MEMBERS_MAX);

/* ---- The majority ---------------------------------------------------------------------------- */

struct estimate {
	uint32_t node;
	bool is_live;
	uint64_t room;
};

/* False if PEER has not reported, or counts for no majority. */
static bool estimate(const struct core *core, const struct peer *peer, struct estimate *ret)
{
	*ret = (struct estimate){.node = peer->node,
				 .is_live = core->now_ms < peer->follows_until_ms};
	if (!core_is_voter(core, peer->node) || peer->phase == PEER_DIVERGED)
		return false;
	if (peer->full) /* it ends each connection at the next write */
		return ret->is_live;
	if (peer->phase == PEER_DISCONNECTED || peer->reported.serial == 0)
		return false;
	const uint64_t uncovered = core->grown - peer->reported.grown;
	/* The disk of a member that evicts may be nearly full by design. */
	ret->room = peer->adopts || peer->space == CORE_SPACE_UNKNOWN
			    ? ROOM_UNLIMITED
			    : size_minus(peer->space, uncovered + uncovered / OVERHEAD_SHARE);
	return true;
}

static bool is_better(const struct estimate *a, const struct estimate *b)
{
	return a->is_live != b->is_live ? a->is_live : a->room > b->room;
}

/* Fills RET with the best follower first, and returns their number. */
static unsigned rank(const struct core *core, struct estimate ret[static MEMBERS_MAX])
{
	struct estimate next;
	unsigned count = 0;

	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		if (!estimate(core, &core->peers[i], &next))
			continue;
		unsigned at = count++;
		for (; at > 0 && is_better(&next, &ret[at - 1]); at--)
			ret[at] = ret[at - 1];
		ret[at] = next;
	}
	return count;
}

/* A paired leader needs none: it drops a partner that is full. */
static unsigned followers_needed(const struct core *core)
{
	if (core->phase != CORE_LEADER || !core->writable || core_is_paired(core))
		return 0;
	return cluster_config_majority(&core->state.config) - core_is_voter(core, core->node);
}

void room_of_majority(const struct core *core, struct majority_room *ret)
{
	struct estimate ranked[MEMBERS_MAX];
	const unsigned count = rank(core, ranked), needed = followers_needed(core);

	*ret = (struct majority_room){.size = ROOM_UNLIMITED,
				      .is_pending = count < needed &&
						    core->now_ms < core->room_due_ms};
	for (unsigned i = 0; count >= needed && i < needed; i++)
		ret->size = min_u64(ret->size, ranked[i].room);
	for (unsigned i = 0; ret->size != ROOM_UNLIMITED && i < MEMBERS_MAX; i++) {
		struct estimate one;
		if (estimate(core, &core->peers[i], &one) && one.room <= ret->size)
			ret->members[ret->count++] = one.node;
	}
}

/* ---- Waiting for reports --------------------------------------------------------------------- */

struct room_mark room_mark_now(const struct core *core)
{
	return (struct room_mark){.serial = core->room_reports,
				  .grown = core->grown,
				  .point = core_point(core) + core->point_due};
}

static bool covers(const struct peer *peer, const struct room_mark *wanted)
{
	return peer->stored.serial > wanted->serial && peer->reported.grown >= wanted->grown &&
	       peer->reported.point >= wanted->point;
}

/* A member that was never in sync on this connection may take hours. */
static bool is_worth_waiting_for(const struct core *core, const struct peer *peer)
{
	return core_is_voter(core, peer->node) && core_peer_is_live(core, peer) &&
	       !core_peer_is_stuck(peer) && !peer->adopts && peer->config_acked != 0;
}

bool room_ask(struct core *core, const struct room_mark *wanted)
{
	bool waits = false;

	for (struct peer *peer = core->peers; peer < core->peers + MEMBERS_MAX; peer++) {
		if (!is_worth_waiting_for(core, peer) || covers(peer, wanted))
			continue;
		/* The previous version measures only once in each interval of the heartbeats. */
		if (peer->version >= MESSAGE_VERSION)
			peer->commit_ms = 0;
		waits = true;
	}
	return waits;
}
