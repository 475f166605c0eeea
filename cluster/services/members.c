/* The status of a running cluster, and membership changes. */
#include "cluster/services/services.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/model/errors.h"
#include "cluster/consensus/coordination.h"
#include "cluster/coordinator/etcd_client.h"
#include "cluster/runtime/wake.h"

constexpr int COMMIT_MS = 30000; /* for a majority to take a change */
constexpr int ANSWER_MS = 5000;  /* for the members that would be left after a removal to reply */
constexpr int DELAY_SHOWN_MS = 60000;

/* ---- Status ---------------------------------------------------------------------------------- */

static uint64_t since(uint64_t then_ms, uint64_t time_ms)
{
	return then_ms == UINT64_MAX ? UINT64_MAX : time_ms > then_ms ? time_ms - then_ms : 0;
}

static void describe_member(struct cluster *cluster, uint64_t time_ms,
			    struct cluster_member_status *ret)
{
	struct core *core = &cluster->core;
	const struct peer *peer = core_peer(core, ret->member.node);

	mutex_assert_held(&cluster->lock);
	ret->heard_ms = UINT64_MAX;
	if (!peer) { /* the local member */
		ret->connected = true;
		ret->in_sync = core->phase == CORE_LEADER ||
			       (core->synced && core->state.config.term == core->state.term &&
				time_ms < core->heard_ms + core->election_ms);
		ret->heard_ms = 0;
		return;
	}
	if (core->phase != CORE_LEADER) {
		ret->connected = peer->node == core->leader &&
				 time_ms < core->heard_ms + core->election_ms;
		ret->in_sync = ret->connected;
		if (peer->node == core->leader)
			ret->heard_ms = since(core->heard_ms, time_ms);
		return;
	}
	ret->connected = peer->phase != PEER_DISCONNECTED;
	/* peer->in_sync is set earlier on a reconnect, and drops briefly with every point. */
	ret->in_sync = peer->config_acked != 0 &&
		       config_number_point(peer->config_acked) + 1 >= core_point(core);
	ret->behind = core_behind(core, peer);
	ret->heard_ms = since(peer->heard_ms, time_ms);
	if (time_ms < peer->delayed_at_ms + DELAY_SHOWN_MS)
		ret->delay_ms = (uint32_t)peer->delay_ms;
}

void cluster_status(struct cluster *cluster, struct cluster_status *ret)
{
	const struct core *core = &cluster->core;
	const struct cluster_config *config = &core->state.config;
	uint64_t time_ms = clock_now_ms();

	*ret = (struct cluster_status){
		.version = {.program = PROTOFS_VERSION, .protocol = MESSAGE_VERSION}};
	mutex_lock(&cluster->lock);
	ret->role = core->phase == CORE_LEADER ? CLUSTER_LEADER : CLUSTER_FOLLOWER;
	ret->format = atomic_load(&cluster->format);
	ret->catching_up = core->phase == CORE_CATCH_UP;
	ret->joining = config->term == 0;
	ret->removed = cluster->removed;
	if (core->reads.enabled)
		ret->writers = cluster->updates.are_sent ? CLUSTER_WRITERS_ANY
							 : CLUSTER_WRITERS_PENDING;
	ret->term = core->state.term;
	if (core->phase == CORE_LEADER || time_ms < core->heard_ms + core->election_ms)
		ret->leader = core->leader;
	core_set_time(&cluster->core, time_ms);
	ret->majority = core->phase == CORE_LEADER ? core_has_majority(core) : ret->leader != 0;
	coordination_describe(cluster, ret);
	memcpy(ret->fenced, cluster->fenced, sizeof(ret->fenced));
	ret->config_number = config->number;
	ret->count = config->count;
	for (unsigned i = 0; i < config->count; i++) {
		ret->members[i].member = config->members[i];
		describe_member(cluster, time_ms, &ret->members[i]);
	}
	mutex_unlock(&cluster->lock);
}

void cluster_get_config(struct cluster *cluster, struct cluster_config *ret)
{
	mutex_lock(&cluster->lock);
	*ret = cluster->core.state.config;
	mutex_unlock(&cluster->lock);
}

/* ---- Changes --------------------------------------------------------------------------------- */

static int explain_no_leader(const struct cluster *cluster, struct reterr *err)
{
	const struct core *core = &cluster->core;
	const struct reterr *cause = &cluster->coordination.error;

	if (core_uses_etcd(core) && core_partner(core) != 0)
		return reterr_set(
			err, -EAGAIN,
			"the cluster has no leader now, and an election needs member %u. Mount "
			"it, and try again. If it is permanently lost, use `protofs cluster "
			"promote --force`: it may hold newer commits, which are then lost",
			core_partner(core));
	if (core_uses_etcd(core) && cause->code != 0)
		return reterr_set(err, -EAGAIN,
				  "the cluster has no leader now, and etcd cannot appoint one "
				  "(%s). Mount a majority of the members, and run `protofs "
				  "cluster promote` on the one that should lead",
				  cause->text);
	return reterr_set(err, -EAGAIN,
			  "the cluster has no leader now, and only the leader can do that. Try "
			  "again when `protofs cluster status` shows one");
}

int cluster_check_leader(struct cluster *cluster, struct reterr *err)
{
	struct core *core = &cluster->core;
	const struct member *leader = cluster_config_find(&core->state.config, core->leader);

	mutex_assert_held(&cluster->lock);
	if (core->phase == CORE_LEADER)
		return 0;
	core_set_time(core, clock_now_ms());
	/* While etcd takes no writes, no election replaces a leader that has fallen silent. */
	if (!leader || (core_uses_etcd(core) && !core_hears_leader(core)))
		return explain_no_leader(cluster, err);
	return reterr_set(err, -ERR_NOT_LEADER, "only the leader can do that. It is member %u, %s",
			  leader->node, leader->address);
}

/*
 * Under LOCK. Waits until the current configuration is committed. Even before a change it may not
 * be, because learners are promoted automatically.
 */
static int wait_committed(struct cluster *cluster, struct reterr *err)
{
	struct core *core = &cluster->core;
	uint64_t until_ms = clock_now_ms() + COMMIT_MS;

	mutex_assert_held(&cluster->lock);
	int r = cluster_check_leader(cluster, err);
	while (r == 0 && !core_config_committed(core)) {
		if (clock_now_ms() >= until_ms || cluster->closing)
			return reterr_set(
				err, -EAGAIN,
				"the last membership change has not reached a majority yet. "
				"`protofs cluster status` shows the missing members");
		wait_until(&cluster->progress, &cluster->lock, until_ms);
		r = cluster_check_leader(cluster, err);
	}
	return r;
}

static int not_approved(const struct cluster *cluster, struct reterr *err)
{
	const struct reterr *cause = &cluster->coordination.error;

	return reterr_set(err, -EAGAIN,
			  "etcd has not recorded the membership change%s%s. Try again when "
			  "`protofs cluster coordinator` shows no problem",
			  cause->code ? ": " : "", cause->text);
}

/* Under LOCK. Waits until the next change can begin. */
static int wait_settled(struct cluster *cluster, struct reterr *err)
{
	const uint64_t until_ms = clock_now_ms() + COMMIT_MS;

	mutex_assert_held(&cluster->lock);
	int r = wait_committed(cluster, err);
	while (r == 0 && cluster->core.proposal.state == PROPOSAL_PENDING) {
		if (clock_now_ms() >= until_ms || cluster->closing)
			return not_approved(cluster, err);
		wait_until(&cluster->progress, &cluster->lock, until_ms);
		r = wait_committed(cluster, err);
	}
	return r;
}

/* Under LOCK. Whether etcd approves the proposal that was just made, before it is withdrawn. */
static bool is_approved(struct cluster *cluster)
{
	const struct proposal *proposal = &cluster->core.proposal;
	const uint64_t number = proposal->number;

	mutex_assert_held(&cluster->lock);
	(void)pthread_cond_signal(&cluster->coordination.thread.wake);
	while (proposal->number == number && proposal->state == PROPOSAL_PENDING) {
		if (cluster->closing)
			return false;
		wait_until(&cluster->progress, &cluster->lock, UINT64_MAX);
	}
	return proposal->withdrawn < number;
}

/* Under LOCK. R is the result of installing or proposing a change. Waits until it is committed. */
static int finish_change(struct cluster *cluster, int r, struct reterr *err)
{
	const uint64_t term = cluster->core.state.term;

	mutex_assert_held(&cluster->lock);
	if (r == -EINPROGRESS && !is_approved(cluster))
		return not_approved(cluster, err);
	if (r < 0 && r != -EINPROGRESS)
		return reterr_set(err, r, "the new membership configuration cannot be saved: %s",
				  strerror(-r));
	cluster_wake_all_clients(cluster);
	if (wait_committed(cluster, nullptr) < 0 || cluster->core.state.term != term)
		return reterr_set(err, -EAGAIN,
				  "the change has started, but no majority has confirmed it. Check "
				  "the membership with `protofs cluster status`");
	return 0;
}

/* Under LOCK, after wait_settled(). Installs NEXT, and waits until it is committed. */
static int change(struct cluster *cluster, const struct cluster_config *next, struct reterr *err)
{
	mutex_assert_held(&cluster->lock);
	core_set_time(&cluster->core, clock_now_ms());
	return finish_change(cluster, core_set_config(&cluster->core, next), err);
}

static int add(struct cluster *cluster, const struct member *member, struct cluster_config *config,
	       struct reterr *err)
{
	int r = wait_settled(cluster, err);

	mutex_assert_held(&cluster->lock);
	if (r < 0)
		return r;
	*config = cluster->core.state.config;
	for (unsigned i = 0; i < config->count; i++)
		if (uuid_equal(&config->members[i].store, &member->store) ||
		    strcmp(config->members[i].address, member->address) == 0)
			return reterr_set(err, -EEXIST,
					  "member %u already has this store or address: %s",
					  config->members[i].node, config->members[i].address);
	if (config->count == MEMBERS_MAX)
		return reterr_set(err, -ENOSPC, "a cluster has at most %d members",
				  (int)MEMBERS_MAX);
	struct member *added = &config->members[config->count++];
	*added = *member;
	added->node = ++config->node_last;
	added->votes = false;
	r = change(cluster, config, err);
	if (r < 0)
		return r;
	*config = cluster->core.state.config;
	config->term = 0; /* the new member was never in sync with a leader */
	return 0;
}

int cluster_add(struct cluster *cluster, const struct member *member, struct cluster_config *ret,
		struct reterr *err)
{
	struct cluster_config config;

	mutex_lock(&cluster->lock);
	int r = add(cluster, member, &config, err);
	mutex_unlock(&cluster->lock);
	if (r == 0)
		*ret = config;
	return r;
}

/* Under LOCK. The voters of CONFIG that have replied since SINCE_MS, and can take new data. */
static unsigned count_working(struct core *core, const struct cluster_config *config,
			      uint64_t since_ms)
{
	unsigned count = 0;

	for (unsigned i = 0; i < config->count; i++) {
		const struct peer *peer = core_peer(core, config->members[i].node);
		count += config->members[i].votes &&
			 (!peer || (peer->config_acked != 0 && peer->heard_ms >= since_ms));
	}
	return count;
}

/* Under LOCK. RET is the committed configuration, less NODE. */
static int config_without(struct cluster *cluster, uint32_t node, struct cluster_config *ret,
			  struct reterr *err)
{
	unsigned at = 0;
	int r = wait_settled(cluster, err);

	mutex_assert_held(&cluster->lock);
	if (r < 0)
		return r;
	*ret = cluster->core.state.config;
	while (at < ret->count && ret->members[at].node != node)
		at++;
	if (at == ret->count)
		return reterr_set(err, -ENOENT, "the cluster has no member %u", node);
	if (node == cluster->core.node)
		return reterr_set(
			err, -EBUSY,
			"member %u is the leader. First make another member the leader, with "
			"`protofs cluster promote`",
			node);
	for (ret->count--; at < ret->count; at++)
		ret->members[at] = ret->members[at + 1];
	return 0;
}

/* Under LOCK. A change takes effect at once, so one that lacks a quorum could not be undone. */
static int remove_member(struct cluster *cluster, uint32_t node, struct reterr *err)
{
	const uint64_t began_ms = clock_now_ms(), until_ms = began_ms + ANSWER_MS;
	struct cluster_config config;

	mutex_assert_held(&cluster->lock);
	for (;;) {
		int r = config_without(cluster, node, &config, err);
		if (r < 0)
			return r;
		const unsigned working = count_working(&cluster->core, &config, began_ms),
			       needed = cluster_config_majority(&config);
		if (working >= needed)
			return change(cluster, &config, err);
		if (clock_now_ms() >= until_ms || cluster->closing)
			return reterr_set(
				err, -EAGAIN,
				"without member %u a majority needs %u members, and only %u would be "
				"reachable and in sync. Nothing was changed. First mount or remove "
				"the members that `protofs cluster status` shows as away",
				node, needed, working);
		wait_until(&cluster->progress, &cluster->lock, until_ms);
	}
}

int cluster_remove(struct cluster *cluster, uint32_t node, struct reterr *err)
{
	mutex_lock(&cluster->lock);
	int r = remove_member(cluster, node, err);
	mutex_unlock(&cluster->lock);
	return r;
}

/* ---- Addresses ------------------------------------------------------------------------------- */

/*
 * Under LOCK. Certificates identify members, so an address has no part in safety, and a member
 * corrects its own copy at once: the quorum for a new configuration may depend on that.
 */
static bool correct_address(struct core *core, uint32_t node, const char *address)
{
	const struct member *found = cluster_config_find(&core->state.config, node);

	if (!found || strcmp(found->address, address) == 0 || !member_address_is_valid(address))
		return false;
	struct member_state next = core->state;
	struct member *member = &next.config.members[found - core->state.config.members];
	(void)snprintf(member->address, sizeof(member->address), "%s", address);
	return core_save(core, &next) == 0;
}

void cluster_set_address(struct cluster *cluster, uint32_t node, const char *address)
{
	mutex_lock(&cluster->lock);
	if (correct_address(&cluster->core, node, address) &&
	    wait_committed(cluster, nullptr) == 0) {
		const struct cluster_config config = cluster->core.state.config;
		/* It changes no quorum, so it needs no coordinator. On failure the next one carries it. */
		(void)finish_change(cluster, core_install_config(&cluster->core, &config), nullptr);
	}
	mutex_unlock(&cluster->lock);
}

/* ---- The coordinator ------------------------------------------------------------------------- */

/* Under LOCK. */
static int check_members_live(struct core *core, struct reterr *err)
{
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		const struct peer *peer = &core->peers[i];
		if (peer->node != 0 && !core_peer_is_live(core, peer))
			return reterr_set(err, -EAGAIN,
					  "the leader cannot reach member %u. Mount or remove it",
					  peer->node);
	}
	return 0;
}

static int set_coordinator(struct cluster *cluster, const struct etcd_settings *etcd,
			   struct reterr *err)
{
	struct core *core = &cluster->core;

	mutex_assert_held(&cluster->lock);
	coordination_bypass(cluster);
	int r = wait_committed(cluster, err);
	if (r < 0 || etcd_settings_equal(etcd, &core->state.config.etcd))
		return r;
	core_set_time(core, clock_now_ms());
	if (!core_has_majority(core))
		return reterr_set(err, -EAGAIN, "a majority of the members is unreachable");
	if (etcd->urls[0] && !core->state.config.etcd.urls[0]) /* each member needs a lease */
		r = check_members_live(core, err);
	return r < 0 ? r : finish_change(cluster, core_set_coordinator(core, etcd), err);
}

int cluster_set_coordinator(struct cluster *cluster, const struct etcd_settings *etcd,
			    struct reterr *err)
{
	int r = etcd->urls[0] ? etcd_settings_check(etcd, err) : 0;

	if (r < 0)
		return r;
	mutex_lock(&cluster->lock);
	r = set_coordinator(cluster, etcd, err);
	mutex_unlock(&cluster->lock);
	return r;
}
