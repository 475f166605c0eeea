/* The thread that connects the coordinator to etcd, and elections while etcd is down. */
#include "cluster/services/services.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cluster/consensus/coordination.h"
#include "cluster/coordinator/etcd_client.h"
#include "cluster/runtime/events.h"
#include "cluster/runtime/wake.h"

constexpr int APPOINT_MS = 30000;

/* ---- The thread. All functions run under LOCK, and release it while they talk to etcd -------- */

static int call(struct cluster *cluster, struct etcd_client *client, struct reterr *err)
{
	struct coordination *c = &cluster->coordination;

	mutex_unlock(&cluster->lock);
	int r = etcd_client_call(client, &c->request, &c->reply, err);
	mutex_lock(&cluster->lock);
	return r;
}

static bool is_current(const struct cluster *cluster, const struct etcd_settings *settings)
{
	return !cluster->closing && etcd_settings_equal(settings, &cluster->core.state.config.etcd);
}

static bool etcd_works(const struct coordination *c)
{
	return c->machine.lease.state == LEASE_HELD && c->machine.outage.state == OUTAGE_NONE;
}

/* Reports an outage once, when it has lasted as long as a lease. */
static void note_outcome(struct cluster *cluster, int r, const struct reterr *cause)
{
	struct coordination *c = &cluster->coordination;
	const uint64_t now_ms = clock_now_ms();
	struct reterr err;

	if (r < 0 && c->request.call != ETCD_REVOKE) /* the lease has usually expired */
		c->error = *cause;
	if (etcd_works(c)) {
		c->report_ms = 0;
		c->error = (struct reterr){};
	} else if (c->report_ms == 0) {
		c->report_ms = now_ms + 1000 * lease_ttl_s(&c->machine.lease, &cluster->core);
	} else if (r < 0 && c->error.code != 0 && now_ms >= c->report_ms) {
		c->report_ms = UINT64_MAX;
		(void)reterr_set(&err, r,
				 "%s. A leader continues without etcd, but failover and "
				 "membership changes wait for it",
				 c->error.text);
		cluster_report(cluster, &err);
	}
}

static void step(struct cluster *cluster, struct etcd_client *client,
		 const struct etcd_settings *settings)
{
	struct coordination *c = &cluster->coordination;
	struct reterr err = {};

	const bool due = coordinator_next(&c->machine, &cluster->core, clock_now_ms(), &c->request);
	cluster_wake_threads(cluster);
	if (!due) {
		wait_until(&c->thread.wake, &cluster->lock, clock_now_ms() + COORDINATOR_POLL_MS);
		return;
	}
	int r = call(cluster, client, &err);
	if (!is_current(cluster, settings))
		return;
	const uint32_t partner = core_partner(&cluster->core);
	coordinator_handle_reply(&c->machine, &cluster->core, r == 0 ? &c->reply : nullptr,
				 clock_now_ms());
	note_outcome(cluster, r, &err);
	if (partner != 0 && !core_is_voter(&cluster->core, partner) &&
	    cluster_config_find(&cluster->core.state.config, partner)) {
		(void)reterr_set(&err, -EHOSTDOWN,
				 "this member continues without member %u, and holds the only copy "
				 "of new data until that member has caught up",
				 partner);
		cluster_report(cluster, &err);
	}
	cluster_wake_clients(cluster);
	cluster_wake_threads(cluster);
}

/* The other members need not wait for the lease to expire. */
static void leave(struct cluster *cluster, struct etcd_client *client)
{
	struct coordination *c = &cluster->coordination;

	c->request.call = ETCD_REVOKE;
	c->request.lease = c->machine.lease.id;
	memset(&c->machine, 0, sizeof(c->machine));
	c->error = (struct reterr){};
	c->report_ms = 0;
	if (c->request.lease != 0)
		(void)call(cluster, client, nullptr);
}

/* Runs until the cluster has another coordinator. */
static void use_etcd(struct cluster *cluster)
{
	struct coordination *c = &cluster->coordination;
	const struct etcd_settings settings = cluster->core.state.config.etcd;
	struct etcd_client *client;

	if (etcd_client_open(&settings, &cluster->identity.cluster,
			     2 * cluster->core.election_ms / 3, &c->error, &client) < 0) {
		cluster_report(cluster, &c->error);
		wait_until(&c->thread.wake, &cluster->lock,
			   clock_now_ms() + cluster->core.election_ms);
		return;
	}
	while (is_current(cluster, &settings))
		step(cluster, client, &settings);
	leave(cluster, client);
	etcd_client_close(client);
}

void *coordination_run(void *arg)
{
	struct cluster *cluster = arg;

	mutex_lock(&cluster->lock);
	while (!cluster->closing) {
		if (core_uses_etcd(&cluster->core))
			use_etcd(cluster);
		else
			wait_until(&cluster->coordination.thread.wake, &cluster->lock, UINT64_MAX);
	}
	mutex_unlock(&cluster->lock);
	return nullptr;
}

/* ---- Status ---------------------------------------------------------------------------------- */

void coordination_describe(const struct cluster *cluster, struct cluster_status *ret)
{
	mutex_assert_held(&cluster->lock);
	const struct coordination *c = &cluster->coordination;
	const enum coordinator_readiness readiness =
		coordinator_readiness(&c->machine, &cluster->core);
	const char *problem = c->error.code ? c->error.text : "etcd has not answered yet";

	ret->etcd = core_uses_etcd(&cluster->core);
	if (!ret->etcd || readiness == COORDINATOR_READY)
		return;
	if (readiness == COORDINATOR_UNPAIRED)
		problem = "the two voters must both reach etcd, and each other, before one can "
			  "continue alone";
	(void)snprintf(ret->no_failover, sizeof(ret->no_failover), "%s", problem);
}

/* ---- Without etcd ---------------------------------------------------------------------------- */

void coordination_bypass(struct cluster *cluster)
{
	struct core *core = &cluster->core;
	const uint64_t until_ms = clock_now_ms() + APPOINT_MS;

	mutex_assert_held(&cluster->lock);
	core_set_time(core, clock_now_ms());
	if (!core_uses_etcd(core) || !core_can_be_appointed(core) ||
	    etcd_works(&cluster->coordination))
		return;
	core_appoint(core, core_next_term(core));
	cluster_wake_threads(cluster);
	const uint64_t lost_ms = core->election_due_ms; /* one of two voters then tries again */
	while (core->phase != CORE_FOLLOWER && core->phase != CORE_LEADER && !cluster->closing &&
	       clock_now_ms() < until_ms &&
	       (core->phase != CORE_PRE_CANDIDATE || clock_now_ms() < lost_ms))
		wait_until(&cluster->progress, &cluster->lock, until_ms);
}
