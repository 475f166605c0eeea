/*
 * A writer that stops on purpose, since it is unmounted or another member was promoted. It loses nothing, and nobody waits for a
 * timeout:
 *
 *   cluster_promote   notes who is wanted, and cmd/ is told to detach the store
 *   cluster_settle    cmd/ has stopped writing. The others get the rest, and one of them gets SUCCEED
 */
#include <errno.h>

#include "cluster/running.h"

enum {
	SETTLE_MS = 10000,  /* for the others to get everything */
	ELECT_MS = 2000,    /* for the heir to ask for this member's vote */
	PROMOTE_MS = 45000, /* for each of the two members to open its store anew */
	ANSWER_MS =
		5000, /* for a promoted member to answer, also if it was the writer a moment ago */
	POLL_MS = 10,
};

/* Under LOCK, as all static functions. An answer of another member ends it earlier. */
static void pause_briefly(struct cluster *cluster)
{
	wait_until(&cluster->agreed, &cluster->lock, clock_now_ms() + POLL_MS);
	cluster->core.now_ms = clock_now_ms();
}

/* Why PEER cannot be the writer, if it must have been heard from SINCE_MS on. NULL: it only has to get the newest bytes. */
static const char *obstacle(const struct core *core, const struct peer *peer, uint64_t since_ms)
{
	if (!core_hears(core, peer) || peer->heard_ms < since_ms)
		return "the writer does not reach it. Mount its store";
	if (peer->version < MESSAGE_VERSION_SUCCEED)
		return "its version of protofs is too old for that. Upgrade it";
	if (peer->list_has == 0 || !core_is_voter(core, peer->node))
		return "it still copies. Wait until `protofs cluster status` says that it has everything";
	return core_has_majority(core) ? NULL : "a majority of the members is away";
}

/* ---- Settling -------------------------------------------------------------------------------- */

static bool majority_has_all(const struct core *core)
{
	unsigned count = core_is_voter(core, core->node);

	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		count += core_is_voter(core, core->peers[i].node) &&
			 core_has_all(core, &core->peers[i]);
	return count >= member_list_majority(&core->state.list);
}

/* A member that can be the next writer and has everything: WANTED, or any if that is 0. 0: there is none. */
static uint32_t find_heir(const struct core *core, uint32_t wanted)
{
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		const struct peer *peer = &core->peers[i];
		if ((wanted == 0 || peer->node == wanted) && !obstacle(core, peer, 0) &&
		    core_has_all(core, peer))
			return peer->node;
	}
	return 0;
}

static bool is_settled(const struct core *core, uint32_t wanted)
{
	return majority_has_all(core) && (wanted == 0 || find_heir(core, wanted) != 0);
}

/* The heir begins a term only when SUCCEED has arrived, so the connections stay until then. */
static void hand_over(struct cluster *cluster, uint32_t heir)
{
	struct core *core = &cluster->core;
	const uint64_t term = core->state.term, until_ms = clock_now_ms() + ELECT_MS;

	core_hand_over(core, heir);
	callers_wake(cluster);
	while (core->state.term == term && clock_now_ms() < until_ms)
		pause_briefly(cluster);
	if (core->phase == CORE_LEADS)
		core_hand_over(core, 0); /* it has gone away meanwhile */
}

bool cluster_settle(struct cluster *cluster, bool leaves, uint64_t cached_ms)
{
	struct core *core = &cluster->core;
	const uint64_t began_ms = clock_now_ms(), until_ms = began_ms + SETTLE_MS;

	(void)pthread_mutex_lock(&cluster->lock);
	const uint32_t wanted = cluster->promoted;
	core->now_ms = clock_now_ms();
	if (core->phase == CORE_LEADS)
		core_look(core);
	callers_wake(cluster);
	while (core->phase == CORE_LEADS && !is_settled(core, wanted) && core_has_majority(core) &&
	       clock_now_ms() < until_ms)
		pause_briefly(cluster);
	while (wanted != 0 && !leaves && clock_now_ms() <= began_ms + cached_ms)
		pause_briefly(cluster);
	const bool leads = core->phase == CORE_LEADS, safe = majority_has_all(core);
	const uint32_t heir = leads && safe ? find_heir(core, wanted) : 0;
	if (heir != 0 && (leaves ? core_others_can_elect(core) : wanted != 0))
		hand_over(cluster, heir);
	cluster->promoted = 0;
	(void)pthread_mutex_unlock(&cluster->lock);
	return safe || !leads; /* who is deposed has told its programs */
}

/* ---- Promoting ------------------------------------------------------------------------------- */

/* Whether changes can be made on the writer again, as far as this member can tell. */
static bool has_writer(const struct cluster *cluster)
{
	const struct core *core = &cluster->core;

	if (core->phase >= CORE_GATHERS)
		return core->phase == CORE_LEADS && cluster->server && cluster->promoted == 0;
	return core->writer != 0;
}

static int await_writer(struct cluster *cluster, uint64_t until_ms, struct reterr *err)
{
	while (!has_writer(cluster)) {
		if (cluster->closing || clock_now_ms() >= until_ms)
			return reterr_set(
				err, -EAGAIN,
				"the change of the writer has not ended yet. `protofs cluster status` shows how it goes on");
		pause_briefly(cluster);
	}
	return cluster_check_writer(cluster, err);
}

/* The writer's programs are disturbed only for a member that has just answered. It is asked something every CORE_PING_MS. */
static int await_ready(struct cluster *cluster, uint32_t node, struct reterr *err)
{
	struct core *core = &cluster->core;
	const uint64_t began_ms = clock_now_ms();

	for (;;) {
		int r = cluster_check_writer(cluster, err);
		if (r < 0)
			return r;
		const struct peer *peer = core_peer(core, node);
		if (!peer)
			return reterr_set(err, -ENOENT, "the cluster has no member %u", node);
		const char *why = obstacle(core, peer, began_ms);
		if (!why && has_writer(cluster))
			return 0;
		if (clock_now_ms() >= began_ms + ANSWER_MS || cluster->closing)
			return reterr_set(err, -EAGAIN, "member %u cannot be the writer now: %s",
					  node,
					  why ? why : "another change of the writer is under way");
		pause_briefly(cluster);
	}
}

static int promote(struct cluster *cluster, uint32_t node, struct reterr *err)
{
	struct core *core = &cluster->core;
	const uint64_t until_ms = clock_now_ms() + PROMOTE_MS;

	int r = core->phase >= CORE_GATHERS ? await_writer(cluster, until_ms, err)
					    : cluster_check_writer(cluster, err);
	if (r < 0 || node == core->node)
		return r;
	r = await_ready(cluster, node, err);
	if (r < 0)
		return r;
	cluster->promoted = node;
	cluster_wake_clock(cluster);
	r = await_writer(cluster, until_ms, err);
	if (r < 0)
		return r;
	return reterr_set(
		err, -EAGAIN,
		"member %u has not got everything within %d seconds, so member %u stays the writer",
		node, SETTLE_MS / 1000, core->node);
}

int cluster_promote(struct cluster *cluster, uint32_t node, struct reterr *err)
{
	(void)pthread_mutex_lock(&cluster->lock);
	int r = promote(cluster, node, err);
	(void)pthread_mutex_unlock(&cluster->lock);
	return r;
}
