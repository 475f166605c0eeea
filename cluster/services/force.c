/* `cluster promote --force`: one of two voters goes on without the other. */
#include <errno.h>
#include <string.h>

#include "cluster/consensus/coordination.h"
#include "cluster/runtime/store_pin.h"
#include "cluster/runtime/wake.h"

constexpr int REOPEN_MS = 30000;
constexpr int POLL_MS = 10;

static int check_force(struct cluster *cluster, uint32_t node, struct reterr *err)
{
	struct core *core = &cluster->core;

	mutex_assert_held(&cluster->lock);
	core_set_time(core, clock_now_ms());
	if (node != core->node)
		return reterr_set(
			err, -EINVAL,
			"--force must be run on the mounted member that should become the leader");
	if (core_partner(core) == 0)
		return reterr_set(
			err, -EINVAL,
			"--force requires exactly two voters. To continue with the data of any "
			"other member, unmount it and run `protofs cluster create --leave`");
	if (core_hears_leader(core))
		return reterr_set(err, -EBUSY, "member %u is reachable, so --force is not needed",
				  core_partner(core));
	if (core->phase != CORE_LEADER && !core_may_run(core))
		return reterr_set(err, -EAGAIN, "this member cannot lead now. Try again");
	return 0;
}

/* Under LOCK, which is released meanwhile. */
static int approve_force(struct cluster *cluster, uint64_t *term, bool elected, struct reterr *err)
{
	const struct cluster_options *options = &cluster->options;
	struct store_pin pin;

	mutex_assert_held(&cluster->lock);
	if (!options->approve_force)
		return 0;
	mutex_unlock(&cluster->lock);
	cluster_pin_store(cluster, &pin);
	const int r =
		pin.source && elected == !pin.sink
			? options->approve_force(options->arg, term, elected, err)
			: reterr_set(err, -EAGAIN, "this member is changing its role. Try again");
	cluster_unpin_store(cluster, &pin);
	mutex_lock(&cluster->lock);
	return r;
}

/*
 * Under LOCK. A partner that holds a pairing may have gone on alone, in a later term than this
 * leader's. Only a new term keeps it out of the bucket, and only a follower can begin one.
 */
static bool needs_new_term(const struct cluster *cluster)
{
	const struct core *core = &cluster->core;

	mutex_assert_held(&cluster->lock);
	return core->phase == CORE_LEADER && cluster->options.cloud &&
	       (core_is_paired(core) || !core->pair_agreed);
}

/* Under LOCK, which is released meanwhile. A leader that the bucket refuses keeps its role. */
static int step_down_for_force(struct cluster *cluster, uint32_t node, struct reterr *err)
{
	uint64_t term = cluster->core.state.term;

	mutex_assert_held(&cluster->lock);
	int r = approve_force(cluster, &term, true, err);
	if (r == 0)
		r = check_force(cluster, node, err);
	if (r < 0)
		return r;
	core_step_down(&cluster->core);
	cluster_wake_threads(cluster);
	const uint64_t until_ms = clock_now_ms() + REOPEN_MS;
	while (!cluster->sink && !cluster->closing && clock_now_ms() < until_ms)
		wait_until(&cluster->progress, &cluster->lock, clock_now_ms() + POLL_MS);
	return check_force(cluster, node, err);
}

static uint64_t forced_term(const struct cluster *cluster)
{
	const struct core *core = &cluster->core;

	if (core->phase == CORE_LEADER)
		return core->state.term;
	return core_next_term(core) + (cluster->options.cloud ? CLUSTER_FORCE_SKIPS_TERMS : 0);
}

/* Under LOCK, which is released during the approval. */
static int force(struct cluster *cluster, uint32_t node, struct reterr *err)
{
	struct core *core = &cluster->core;

	mutex_assert_held(&cluster->lock);
	int r = check_force(cluster, node, err);
	if (r == 0 && needs_new_term(cluster))
		r = step_down_for_force(cluster, node, err);
	if (r < 0)
		return r;
	const bool elected = core->phase == CORE_LEADER;
	uint64_t term = forced_term(cluster);
	r = approve_force(cluster, &term, elected, err);
	/* The bucket may have the term now, so a later election must exceed it. */
	if (r != -EROFS && core->term_seen < term)
		core->term_seen = term;
	if (r == 0)
		r = check_force(cluster, node, err);
	if (r < 0)
		return r;
	if (elected != (core->phase == CORE_LEADER) || needs_new_term(cluster) ||
	    (!elected && core->state.term >= term))
		return reterr_set(err, -EAGAIN, "there was an election meanwhile. Try again");
	r = core_go_alone(core, term, true);
	if (r < 0)
		return reterr_set(err, r, "the new membership configuration cannot be saved: %s",
				  strerror(-r));
	cluster_wake_threads(cluster);
	return 0;
}

int cluster_force(struct cluster *cluster, uint32_t node, struct reterr *err)
{
	if (atomic_exchange(&cluster->forcing, true))
		return reterr_set(err, -EAGAIN, "another --force is in progress");
	mutex_lock(&cluster->lock);
	int r = force(cluster, node, err);
	mutex_unlock(&cluster->lock);
	atomic_store(&cluster->forcing, false);
	return r < 0 ? r : cluster_promote(cluster, node, err);
}
