/*
 * Leadership transfer, on unmount, promotion or a full disk. It loses no data and needs no election
 * timeout.
 *
 *   cluster_promote  records the target, and asks the daemon to stop writing
 *   cluster_drain    replicates the remaining data, then sends TIMEOUT_NOW to the target
 */
#include "cluster/services/services.h"

#include <errno.h>

#include "cluster/runtime/events.h"
#include "cluster/runtime/wake.h"

constexpr int DRAIN_MS = 10000;   /* for the followers to catch up */
constexpr int ELECT_MS = 2000;    /* for the target to request this member's vote */
constexpr int PROMOTE_MS = 45000; /* for both members to reopen their stores */
constexpr int ANSWER_MS = 5000;   /* for the target to reply, even if it has just stepped down */
constexpr int POLL_MS = 10;

/* Under LOCK, like all static functions here. A peer's reply ends the pause early. */
static void pause_briefly(struct cluster *cluster)
{
	wait_until(&cluster->progress, &cluster->lock, clock_now_ms() + POLL_MS);
	cluster->core.now_ms = clock_now_ms();
}

/* Why PEER cannot become the leader, or nullptr. It must have replied since SINCE_MS. */
static const char *obstacle(const struct core *core, const struct peer *peer, uint64_t since_ms)
{
	if (!core_peer_is_live(core, peer) || peer->heard_ms < since_ms)
		return "the leader cannot reach it. Mount its store";
	if (peer->phase == PEER_DIVERGED)
		return "it has diverged from the cluster. See its .protofs/.ctl/errors";
	if ((peer->full || peer->space < CORE_SPACE_FULL) && !core_is_full(core))
		return "its disk is full. Free space there";
	if (peer->config_acked == 0 || !core_is_voter(core, peer->node))
		return "it is still catching up. Wait for it with `protofs cluster wait`";
	return core_has_majority(core) ? nullptr : "a majority of the members is unreachable";
}

/* ---- Draining -------------------------------------------------------------------------------- */

static bool majority_has_all(const struct core *core)
{
	unsigned count = core_is_voter(core, core->node);

	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		count += core_is_voter(core, core->peers[i].node) &&
			 core_has_all(core, &core->peers[i]);
	return count >= cluster_config_majority(&core->state.config);
}

/* Unlike that, this still holds after the followers have left. */
static bool is_all_committed(const struct core *core)
{
	for (uint32_t i = 0; i < core->segment_count; i++)
		if (core->segments[i].committed < core->segments[i].local)
			return false;
	return core_committed_root(core) >= core->root.seq;
}

/* An eligible, fully replicated target: WANTED, or any if WANTED is 0. Returns 0 if none. */
static uint32_t find_target(const struct core *core, uint32_t wanted)
{
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		const struct peer *peer = &core->peers[i];
		if ((wanted == 0 || peer->node == wanted) && !obstacle(core, peer, 0) &&
		    core_has_all(core, peer))
			return peer->node;
	}
	return 0;
}

static bool is_drained(const struct core *core, uint32_t wanted)
{
	return majority_has_all(core) && (wanted == 0 || find_target(core, wanted) != 0);
}

/* Keeps the connections open until the target's new term shows that TIMEOUT_NOW arrived. */
static void transfer(struct cluster *cluster, uint32_t target)
{
	struct core *core = &cluster->core;
	const uint64_t term = core->state.term, until_ms = clock_now_ms() + ELECT_MS;

	core_transfer(core, target);
	cluster_wake_clients(cluster);
	while (core->state.term == term && clock_now_ms() < until_ms)
		pause_briefly(cluster);
	if (core->phase == CORE_LEADER)
		core_transfer(core, 0); /* the target has disconnected */
}

bool cluster_drain(struct cluster *cluster, bool leaves, uint64_t cached_ms)
{
	struct core *core = &cluster->core;
	const uint64_t began_ms = clock_now_ms(), until_ms = began_ms + DRAIN_MS;

	mutex_lock(&cluster->lock);
	const uint32_t wanted = cluster->promoted;
	core->now_ms = clock_now_ms();
	if (core->phase == CORE_LEADER)
		core_scan(core);
	cluster_wake_clients(cluster);
	while (core->phase == CORE_LEADER && !is_drained(core, wanted) && core_has_majority(core) &&
	       clock_now_ms() < until_ms)
		pause_briefly(cluster);
	while (wanted != 0 && !leaves && clock_now_ms() <= began_ms + cached_ms)
		pause_briefly(cluster);
	const bool leads = core->phase == CORE_LEADER, safe = majority_has_all(core);
	const uint32_t target = leads && safe ? find_target(core, wanted) : 0;
	if (target != 0 && (leaves ? core_others_can_elect(core) : wanted != 0))
		transfer(cluster, target);
	cluster->promoted = 0;
	/* A deposed leader has already failed its clients' calls. */
	const bool is_done = safe || !leads || is_all_committed(core);
	mutex_unlock(&cluster->lock);
	return is_done;
}

/* ---- Promoting ------------------------------------------------------------------------------- */

/* Whether a leader accepts writes again, as far as this member knows. */
static bool has_leader(const struct cluster *cluster)
{
	const struct core *core = &cluster->core;

	if (core->phase >= CORE_CATCH_UP)
		return core->phase == CORE_LEADER && cluster->server && cluster->promoted == 0;
	return core->leader != 0;
}

static int await_leader(struct cluster *cluster, uint64_t until_ms, struct reterr *err)
{
	while (!has_leader(cluster)) {
		if (cluster->closing || clock_now_ms() >= until_ms)
			return reterr_set(
				err, -EAGAIN,
				"the leadership transfer has not finished yet. `protofs cluster "
				"status` shows its progress");
		pause_briefly(cluster);
	}
	return cluster_check_leader(cluster, err);
}

/* Waits for a fresh heartbeat reply, so that clients are not disrupted for a dead target. */
static int await_ready(struct cluster *cluster, uint32_t node, struct reterr *err)
{
	struct core *core = &cluster->core;
	const uint64_t began_ms = clock_now_ms();

	for (;;) {
		int r = cluster_check_leader(cluster, err);
		if (r < 0)
			return r;
		const struct peer *peer = core_peer(core, node);
		if (!peer)
			return reterr_set(err, -ENOENT, "the cluster has no member %u", node);
		const char *why = obstacle(core, peer, began_ms);
		if (!why && has_leader(cluster))
			return 0;
		if (clock_now_ms() >= began_ms + ANSWER_MS || cluster->closing)
			return reterr_set(err, -EAGAIN, "member %u cannot be the leader now: %s",
					  node,
					  why ? why : "another leadership transfer is in progress");
		pause_briefly(cluster);
	}
}

static int promote(struct cluster *cluster, uint32_t node, struct reterr *err)
{
	struct core *core = &cluster->core;
	const uint64_t until_ms = clock_now_ms() + PROMOTE_MS;

	if (node == core->node && core->needs_room)
		return reterr_set(err, -EAGAIN,
				  "member %u cannot be the leader now: its disk is too full to "
				  "recover its store. Free space there",
				  node);
	if (node == core->node)
		coordination_bypass(cluster);
	int r = core->phase >= CORE_CATCH_UP ? await_leader(cluster, until_ms, err)
					     : cluster_check_leader(cluster, err);
	if (r < 0 || node == core->node)
		return r;
	r = await_ready(cluster, node, err);
	if (r < 0)
		return r;
	cluster->promoted = node;
	cluster_wake_clock(cluster);
	r = await_leader(cluster, until_ms, err);
	if (r < 0)
		return r;
	return reterr_set(err, -EAGAIN,
			  "member %u has not caught up within %d seconds, so member %u stays "
			  "the leader",
			  node, DRAIN_MS / 1000, core->node);
}

void transfer_if_full(struct cluster *cluster)
{
	const uint32_t successor =
		cluster->server && cluster->promoted == 0 ? core_take_successor(&cluster->core) : 0;
	struct reterr err;

	if (successor == 0)
		return;
	cluster->promoted = successor;
	(void)reterr_set(
		&err, -ENOSPC,
		"the disk of this member is full, so it transfers leadership to member %u. "
		"Free space here",
		successor);
	cluster_report(cluster, &err);
}

int cluster_promote(struct cluster *cluster, uint32_t node, struct reterr *err)
{
	mutex_lock(&cluster->lock);
	int r = promote(cluster, node, err);
	mutex_unlock(&cluster->lock);
	return r;
}

uint32_t cluster_yield(struct cluster *cluster)
{
	struct core *core = &cluster->core;
	uint32_t target = 0;

	mutex_lock(&cluster->lock);
	if (core->phase == CORE_LEADER && has_leader(cluster))
		target = cluster->promoted = find_target(core, 0);
	mutex_unlock(&cluster->lock);
	cluster_wake_clock(cluster);
	return target;
}

bool cluster_yield_to(struct cluster *cluster, uint32_t node)
{
	struct core *core = &cluster->core;

	mutex_lock(&cluster->lock);
	const struct peer *peer = core_peer(core, node);
	const bool begins = core->phase == CORE_LEADER && has_leader(cluster) && peer &&
			    !obstacle(core, peer, 0);
	if (begins)
		cluster->promoted = node;
	mutex_unlock(&cluster->lock);
	cluster_wake_clock(cluster);
	return begins;
}
