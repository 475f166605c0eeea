/* Connects the supervisors of a mount to its cluster; see placement.h. */
#include "daemon/cluster/placement.h"

#include <inttypes.h>
#include <string.h>

#include "base/clock.h"
#include "cluster/offers.h"
#include "fs/fs.h"
#include "process/run/run_table.h"
#include "store/remote/properties.h"

constexpr int YIELD_AGAIN_MS = 30000; /* each attempt stops all commands, and reopens the store */
constexpr int RESUME_MS =
	3000; /* for `protofs config set` to finish, which a handover would interrupt */
constexpr int BRIDGE_MS = 20000;  /* after which a disk counts as hung */
constexpr int UNPROMISED_MS = 20; /* between renewals while the leader has no promise */

static_assert((int)RUN_OFFER_SIZE == (int)CLUSTER_OFFER_SIZE, "an offer");
static_assert(RUN_LEASE_SLACK_MS + RUN_LEASE_KILL_MS <= (int)CLUSTER_LEASE_MARGIN_MS, "the margin");

static void publish_offer(const struct placement *self, bool takes_part)
{
	char names[RUN_OFFER_SIZE] = "";

	if (takes_part && !fs_is_fenced(self->fs))
		run_table_offer(fs_supervisors(self->fs), clock_now_ms(), names);
	cluster_set_offer(self->cluster, self->node,
			  (struct slice){.data = (const uint8_t *)names, .size = strlen(names)});
}

static uint64_t follow(void *arg)
{
	publish_offer(arg, true);
	return RUN_LEASE_RENEW_MS;
}

/* The message names TERM, because the log omits one that repeats. */
static void hand_over(struct placement *self, uint32_t node, uint64_t term)
{
	struct reterr failing, missing, event;
	const uint64_t now_ms = clock_now_ms();

	run_table_problems(fs_supervisors(self->fs), now_ms, &failing, &missing);
	const struct reterr *why = failing.code ? &failing : &missing;
	if (why->code == 0 || now_ms < self->yield_after_ms ||
	    !cluster_yield_to(self->cluster, node))
		return;
	self->yield_after_ms = now_ms + YIELD_AGAIN_MS;
	(void)reterr_set(&event, why->code,
			 "this member hands over to member %u after term %" PRIu64
			 ", as %s: see the log of `protofs run`. "
			 "The setting run_handover=no prevents that",
			 node, term, why->text);
	fs_report(self->fs, &event);
}

/* Returns the pause until the next renewal. */
static uint64_t renew(struct placement *self, const struct cluster_status *status)
{
	struct cluster_lease lease;

	cluster_renew_lease(self->cluster, &lease);
	const uint64_t now_ms = clock_now_ms();
	const bool promised = lease.until_ms > now_ms, alone = status->count == 1;

	mutex_lock(&self->renewing);
	self->promise_ms = promised ? lease.until_ms - now_ms : 0;
	self->bridge_until_ms = lease.unrivalled && !alone ? now_ms + BRIDGE_MS : 0;
	run_lease_renew(&self->lease, alone ? RUN_LEASE_FOREVER : lease.until_ms);
	mutex_unlock(&self->renewing);
	return promised ? RUN_LEASE_RENEW_MS : UNPROMISED_MS;
}

/*
 * A slow flush of the election state holds the cluster's lock, which stops lead() and the heartbeats.
 * If the other members can then elect a leader, the lease must expire. Otherwise this thread renews it.
 */
static uint64_t bridge(void *arg)
{
	struct placement *self = arg;

	mutex_lock(&self->renewing);
	if (clock_now_ms() < self->bridge_until_ms)
		run_lease_renew(&self->lease, clock_now_ms() + self->promise_ms);
	mutex_unlock(&self->renewing);
	return RUN_LEASE_RENEW_MS;
}

static uint64_t lead(void *arg)
{
	struct placement *self = arg;
	struct run_offer offers[MEMBERS_MAX];
	struct cluster_status status;
	size_t count = 0;

	cluster_status(self->cluster, &status);
	const uint64_t pause_ms = renew(self, &status);
	for (unsigned i = 0; i < status.count; i++) {
		if (status.members[i].member.node == self->node)
			continue;
		offers[count].node = status.members[i].member.node;
		cluster_get_offer(self->cluster, offers[count].node, offers[count].names);
		count++;
	}
	const unsigned better =
		run_table_place(fs_supervisors(self->fs), offers, count, clock_now_ms());
	const bool hands_over = properties_run_handover(self->properties);
	publish_offer(self, hands_over); /* for the warning of `cluster promote` */
	if (!hands_over) {
		self->yield_after_ms = clock_now_ms() + RESUME_MS;
		return pause_ms;
	}
	for (size_t i = 0; i < count; i++)
		if ((better & 1U << i) && fs_leads(self->fs))
			hand_over(self, offers[i].node, status.term);
	return pause_ms;
}

static void begin_lease(struct placement *self)
{
	struct cluster_lease lease;

	cluster_renew_lease(self->cluster, &lease);
	run_lease_init(&self->lease, self->mountpoint, lease.from_ms);
}

/* The target of a transfer starts at once, so a command that has not stopped must be killed first. */
static void end_lease(struct placement *self)
{
	const uint64_t until_ms = run_lease_killed_by_ms(&self->lease);

	run_lease_done(&self->lease);
	while (run_table_has_programs(fs_supervisors(self->fs)) && clock_now_ms() < until_ms &&
	       cluster_role(self->cluster) == CLUSTER_LEADER)
		clock_sleep_ms(RUN_LEASE_KILL_MS);
}

int placement_start(struct placement *placement, struct fs *fs, struct properties *properties,
		    bool leads)
{
	placement->fs = fs;
	placement->properties = properties;
	placement->leads = leads;
	if (leads)
		begin_lease(placement);
	else
		placement->yield_after_ms = 0;
	fs_set_lease(fs, leads ? &placement->lease : nullptr);
	periodic_job *job = leads ? lead : follow;
	const uint64_t pause_ms = job(placement);
	int r = periodic_start("placement", job, placement, pause_ms, &placement->worker);
	if (r == 0 && leads)
		r = periodic_start("lease-bridge", bridge, placement, pause_ms, &placement->bridge);
	return r;
}

void placement_stop(struct placement *placement)
{
	if (!placement)
		return;
	periodic_stop(&placement->worker);
	periodic_stop(&placement->bridge);
	if (placement->leads)
		end_lease(placement);
	placement->leads = false;
}
