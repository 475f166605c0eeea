/* Gives and collects the promises behind a leader's lease; see promise.h. */
#include "cluster/consensus/promise.h"

#include "base/compare.h"
#include "cluster/consensus/coordination.h"

constexpr int DRIFT_DIVISOR = 1000; /* two clocks differ in rate by at most 0.1% */
constexpr int RENEWAL_GAP_MS = 500;
constexpr int WAIT_MAX_MS = 200000; /* more than any election timeout can justify */

static void extend(uint64_t *until_ms, uint64_t to_ms)
{
	if (to_ms > *until_ms)
		*until_ms = to_ms;
}

static uint64_t time_left(const struct core *core, uint64_t until_ms)
{
	return until_ms > core->now_ms ? until_ms - core->now_ms : 0;
}

static uint64_t end_of_wait(const struct core *core, const struct message *message)
{
	return core->now_ms + min_u64(message->time_ms, WAIT_MAX_MS);
}

static bool is_sole_voter(const struct core *core)
{
	return cluster_config_voters(&core->state.config) == 1 && core_is_voter(core, core->node);
}

void promise_assume(struct core *core, uint64_t timeout_ms)
{
	if (!is_sole_voter(core))
		extend(&core->promises.given_ms, core->now_ms + timeout_ms);
}

/* ---- The follower ---------------------------------------------------------------------------- */

/* L1. The least that the leader's clock shows when this member's shows LOCAL_MS. */
static uint64_t leader_clock(const struct promises *promises, uint64_t local_ms)
{
	const uint64_t passed_ms = local_ms - promises->stamped_ms;

	return promises->stamp_ms + passed_ms - passed_ms / DRIFT_DIVISOR;
}

/* A stamp that has queued behind data says less than an earlier one. */
void promise_take_request(struct core *core, const struct message *request)
{
	struct promises *promises = &core->promises;

	if (request->type == MESSAGE_TIMEOUT_NOW) {
		promises->start_ms = end_of_wait(core, request);
		promises->transfer_term = core->state.term + 1;
	} else if (request->type == MESSAGE_LEAD ||
		   request->time_ms > leader_clock(promises, core->now_ms)) {
		promises->stamp_ms = request->time_ms;
		promises->stamped_ms = core->now_ms;
	}
}

uint64_t promise_give(struct core *core, uint64_t connection)
{
	struct promises *promises = &core->promises;
	const uint64_t until_ms = core->heard_ms + core->election_ms;

	if (!core_is_led_by(core, connection))
		return 0;
	extend(&promises->given_ms, until_ms);
	return leader_clock(promises, until_ms);
}

uint64_t promise_disclose(const struct core *core)
{
	return time_left(core, core->promises.given_ms);
}

/* ---- The candidate and the leader ------------------------------------------------------------ */

void promise_stamp(const struct core *core, struct message *request)
{
	if (request->type == MESSAGE_TIMEOUT_NOW)
		request->time_ms = time_left(core, core->promises.start_ms);
	else if (request->type == MESSAGE_LEAD || request->type == MESSAGE_PING ||
		 request->type == MESSAGE_COMMIT)
		request->time_ms = core->now_ms;
}

void promise_take_reply(struct core *core, struct peer *peer, const struct message *reply)
{
	if (reply->type == MESSAGE_VOTED &&
	    (core->phase != CORE_CANDIDATE || !(reply->flags & MESSAGE_GRANTED)))
		return;
	if (reply->type == MESSAGE_VOTED)
		extend(&core->promises.given_ms, end_of_wait(core, reply));
	else
		extend(&peer->promised_ms,
		       min_u64(reply->time_ms, core->now_ms + core->election_ms));
}

/* L3 and L4. If a transfer has skipped a term, another member may have led in between. */
void promise_begin_term(struct core *core)
{
	struct promises *promises = &core->promises;

	if (promises->transfer_term != core->state.term && core->state.config.node_last > 1)
		promises->start_ms =
			core->now_ms + time_left(core, promises->given_ms) + PROMISE_MARGIN_MS;
}

bool promise_is_unrivalled(const struct core *core)
{
	return core->phase == CORE_LEADER &&
	       (is_sole_voter(core) || (core_partner(core) != 0 && core_members_committed(core) &&
					core->pair_agreed && !core_is_paired(core)));
}

static bool majority_has_promised(const struct core *core, uint64_t until_ms)
{
	unsigned count = core_is_voter(core, core->node);

	for (const struct peer *peer = core->peers; peer < core->peers + MEMBERS_MAX; peer++)
		count += peer->promised_ms >= until_ms && core_is_voter(core, peer->node);
	return count >= cluster_config_majority(&core->state.config);
}

/* L2 and L5. The leader is part of its majority, so it makes the same promise. */
uint64_t promise_renew(struct core *core, uint64_t paired_ms)
{
	const uint64_t longest_ms = core->now_ms + core->election_ms;
	uint64_t until_ms = promise_is_unrivalled(core) ? longest_ms : 0;

	if (core->phase != CORE_LEADER)
		return 0;
	for (const struct peer *peer = core->peers; peer < core->peers + MEMBERS_MAX; peer++)
		if (majority_has_promised(core, peer->promised_ms))
			extend(&until_ms, peer->promised_ms);
	if (min_u64(paired_ms, longest_ms) > until_ms)
		until_ms = core->promises.paired_ms = min_u64(paired_ms, longest_ms);
	/* Without a rival, the daemon goes on renewing the lease until its next call. */
	extend(&core->promises.given_ms,
	       until_ms + (promise_is_unrivalled(core) ? RENEWAL_GAP_MS : 0));
	return until_ms;
}
