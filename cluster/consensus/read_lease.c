/* Requests, grants and awaits read leases; read_lease.h has the rules R1 to R5. */
#include "cluster/consensus/read_lease.h"

#include <errno.h>

#include "base/compare.h"
#include "cluster/consensus/promise.h"

/* By how much two clocks can differ during one lease, with their rounding. */
constexpr int DRIFT_MS = 5;

/* R4. The end of a lease that the leader grants now, to a follower or to itself. */
static uint64_t longest_lease(struct core *core)
{
	return min_u64(promise_renew(core, core->promises.paired_ms), core->now_ms + READ_LEASE_MS);
}

uint64_t read_lease_end(struct core *core)
{
	if (core->phase == CORE_LEADER && core->writable)
		core->reads.until_ms = max_u64(core->reads.until_ms, longest_lease(core));
	return core->reads.until_ms;
}

/* ---- The follower ---------------------------------------------------------------------------- */

bool read_lease_request(const struct core *core, struct message *ret)
{
	*ret = (struct message){.type = MESSAGE_ASK_LEASE, .number = core->now_ms};
	return core->reads.enabled && core->source && !core->full;
}

int read_lease_take_grant(struct core *core, const struct message *grant)
{
	if (grant->from > core->now_ms || grant->to - grant->from > READ_LEASE_MS)
		return -EBADMSG;
	if (!core->full)
		core->reads.until_ms = max_u64(core->reads.until_ms, grant->to);
	return 0;
}

/* ---- Granting -------------------------------------------------------------------------------- */

/* The barrier that covers all that PEER was sent. */
static uint64_t covering_barrier(const struct peer *peer)
{
	return peer->barrier + peer->barrier_due;
}

/* Whether PEER flushes without a lag. One that does not would pause the changes again and again. */
static bool probe_flushes(const struct core *core, struct peer *peer)
{
	struct peer_lease *lease = &peer->lease;

	if (peer->acked < lease->probe_barrier)
		return false;
	const bool is_prompt = lease->probe_ms == 0 ||
			       core->now_ms <= lease->probe_ms + READ_LEASE_LAG_MS;
	lease->probe_barrier = covering_barrier(peer);
	lease->probe_ms = core->now_ms;
	return is_prompt;
}

/* The current point stands for the segments that were removed, and for earlier terms. */
static bool was_sent_all_committed(const struct core *core, const struct peer *peer)
{
	if (!peer->in_sync || core->point_due)
		return false;
	for (uint32_t i = 0; i < core->segment_count; i++) {
		const struct segment *segment = &core->segments[i];
		if (segment->local > 0 && segment->at[peer - core->peers].sent < segment->committed)
			return false;
	}
	return true;
}

void read_lease_take_request(struct core *core, uint32_t node, const struct message *request)
{
	struct peer *peer = core_peer(core, node);

	if (!peer || core->phase != CORE_LEADER || !core->writable ||
	    peer->phase != PEER_REPLICATING)
		return;
	struct peer_lease *lease = &peer->lease;
	const bool is_prompt = probe_flushes(core, peer);
	if (!lease->enlisted || lease->until_ms <= core->now_ms) {
		lease->enlisted = is_prompt && was_sent_all_committed(core, peer);
		lease->first_barrier = covering_barrier(peer);
		lease->grant_to_ms = 0;
	}
	const uint64_t until_ms = longest_lease(core);
	if (!lease->enlisted || until_ms <= core->now_ms + DRIFT_MS)
		return;
	lease->until_ms = max_u64(lease->until_ms, until_ms);
	lease->grant_from_ms = request->number;
	lease->grant_to_ms = request->number + (until_ms - core->now_ms - DRIFT_MS);
}

/* ---- Waiting for the holders ----------------------------------------------------------------- */

static bool holds_lease(const struct core *core, const struct peer *peer)
{
	return peer->lease.until_ms > core->now_ms;
}

static bool has_holder(const struct core *core)
{
	for (const struct peer *peer = core->peers; peer < core->peers + MEMBERS_MAX; peer++)
		if (holds_lease(core, peer))
			return true;
	return false;
}

/*
 * A follower can replay a change only if it has all that came before, or the replacement of what was
 * removed. So a change needs the point of each earlier removal, and the next one if its own data is gone.
 */
static void follow_removals(struct core *core, struct read_lease_wait *wait)
{
	if (core->removals != core->source->ops->removals(core->source))
		core_scan(core);
	if (wait->began_ms == 0) {
		wait->began_ms = core->now_ms;
		wait->point = (uint32_t)max_u64(wait->point, core_point(core) + core->point_due);
	}
	for (size_t i = 0; i < wait->count; i++) {
		const struct segment *segment = core_segment(core, &wait->lengths[i].segment);
		if (!segment || segment->local < wait->lengths[i].length) {
			wait->point = core_want_point(core);
			wait->count = 0;
		}
	}
}

static bool has_change(struct core *core, const struct peer *peer,
		       const struct read_lease_wait *wait)
{
	if (config_number_point(peer->config_acked) < wait->point)
		return false;
	for (size_t i = 0; i < wait->count; i++) {
		const struct segment *segment = core_segment(core, &wait->lengths[i].segment);
		if (segment->at[peer - core->peers].match < wait->lengths[i].length)
			return false;
	}
	return true;
}

/* Blames the followers for which WAIT was still waiting at its previous call. */
static void note_delays(struct core *core, struct read_lease_wait *wait)
{
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		if (wait->awaited & 1U << i &&
		    core->now_ms >= wait->began_ms + READ_LEASE_DELAY_MS) {
			core->peers[i].delay_ms = core->now_ms - wait->began_ms;
			core->peers[i].delayed_at_ms = core->now_ms;
		}
	}
	wait->awaited = 0;
}

uint64_t read_lease_await(struct core *core, struct read_lease_wait *wait)
{
	uint64_t due_ms = UINT64_MAX;

	if (core->reads.enabled && core->now_ms < core->reads.start_ms)
		return core->reads.start_ms;
	note_delays(core, wait);
	if (!has_holder(core))
		return 0;
	follow_removals(core, wait);
	const uint64_t lags_ms = wait->began_ms + READ_LEASE_LAG_MS;
	for (struct peer *peer = core->peers; peer < core->peers + MEMBERS_MAX; peer++) {
		if (!holds_lease(core, peer) || has_change(core, peer, wait))
			continue;
		wait->awaited |= 1U << (peer - core->peers);
		if (core->now_ms >= lags_ms)
			peer->lease.enlisted = false;
		else
			due_ms = min_u64(due_ms, lags_ms);
		due_ms = min_u64(due_ms, peer->lease.until_ms);
	}
	return due_ms == UINT64_MAX ? 0 : due_ms;
}

bool read_lease_is_awaited(struct core *core, const struct remote_length *lengths, size_t count)
{
	for (size_t i = 0; i < count; i++) {
		const struct segment *segment = core_segment(core, &lengths[i].segment);
		for (unsigned at = 0; segment && at < MEMBERS_MAX; at++)
			if (holds_lease(core, &core->peers[at]) &&
			    segment->at[at].match < lengths[i].length)
				return true;
	}
	return false;
}

/* A new leader counts from the last message of its predecessor, which may have heard NODE until then. */
bool read_lease_is_silent(struct core *core, uint32_t node)
{
	const struct peer *peer = core_peer(core, node);

	if (node == core->node || core->phase != CORE_LEADER)
		return false;
	if (!peer)
		return true;
	return core->now_ms >= max_u64(peer->followed_ms, core->heard_ms) + SILENCE_MS &&
	       core->now_ms >= core->reads.elected_ms + RECONNECT_MS;
}
