/* Decides when one of two voters may go on alone. */
#include "cluster/coordinator/pair.h"

#include "cluster/consensus/coordination.h"
#include "cluster/coordinator/records.h"

/* In election timeouts. Dropping a slow partner leaves one copy, so a busy disk is given time. */
constexpr int SLOW_TIMEOUTS = 7;
constexpr int REPLACED_TIMEOUTS = 2;

void pair_watch(struct pair *pair, struct core *core, const struct lease *lease)
{
	const struct peer *peer = core_peer(core, core_partner(core));
	const uint64_t now_ms = core->now_ms;

	if (!peer || core->phase != CORE_LEADER) {
		*pair = (struct pair){.progress_ms = now_ms, .live_ms = now_ms};
		return;
	}
	const bool live = core_peer_is_live(core, peer);
	if (live)
		pair->live_ms = now_ms;
	if (peer->acked > pair->acked || (peer->in_sync && peer->acked == peer->barrier))
		pair->progress_ms = now_ms;
	pair->acked = peer->acked;
	pair->stalled = !live || core_peer_is_stuck(peer) ||
			now_ms >= pair->progress_ms + SLOW_TIMEOUTS * core->election_ms;
	if (core_is_paired(core) && core_lease_of(core, core->node) != lease->id &&
	    now_ms >= pair->live_ms + REPLACED_TIMEOUTS * core->election_ms)
		core_resign(core, CORE_NO_QUORUM);
}

/* P2. */
bool pair_is_armed(const struct core *core, const struct lease *lease)
{
	return core->pair_agreed && lease->state == LEASE_HELD &&
	       core_lease_of(core, core->node) == lease->id;
}

uint64_t pair_holds_until(const struct core *core, const struct lease *lease)
{
	return pair_is_armed(core, lease) ? lease->until_ms : 0;
}

/* P3. An earlier read could have missed the partner's lease because it had not yet begun. */
bool pair_has_survived(const struct core *core, const struct lease *lease, uint64_t asked,
		       const struct etcd_snapshot *snapshot)
{
	const uint64_t named = core_lease_of(core, core_partner(core));

	return pair_is_armed(core, lease) && named == asked &&
	       (named == 0 || record_read_alive(snapshot, core_partner(core)).lease != named);
}

/* A change disarms the leader until it is committed, so only a live partner gets one. */
int pair_update(struct core *core, const struct lease *lease, const struct etcd_snapshot *snapshot)
{
	const struct peer *peer = core_peer(core, core_partner(core));

	if (!peer || !core_peer_is_live(core, peer) || core_peer_is_stuck(peer))
		return 0;
	if (core->proposal.state == PROPOSAL_PENDING)
		return core_is_paired(core) && peer->heard_ms > core->proposal.made_ms
			       ? core_pair(core, 0, 0)
			       : 0;
	const uint64_t named = core_lease_of(core, peer->node);
	const uint64_t seen = record_read_alive(snapshot, peer->node).lease;
	if (core_lease_of(core, core->node) == lease->id && (seen == 0 || seen == named))
		return 0;
	return core_pair(core, lease->id, seen);
}

int pair_approve(struct core *core, const struct lease *lease, const struct etcd_snapshot *snapshot)
{
	const struct cluster_config *next = &core->proposal.config;
	uint64_t partner_lease = 0;

	for (unsigned i = 0; i < next->count; i++)
		if (next->members[i].votes && next->members[i].node != core->node)
			partner_lease = record_read_alive(snapshot, next->members[i].node).lease;
	return core_approve(core, lease->id, partner_lease);
}
