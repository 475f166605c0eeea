/* Connects the supervisors of a mount to its cluster; see placement.h. */
#include "daemon/placement.h"

#include <string.h>

#include "base/clock.h"
#include "cluster/offers.h"
#include "fs/fs.h"
#include "process/run_table.h"
#include "store/properties.h"

enum {
	YIELD_AGAIN_MS = 30000, /* each attempt stops all commands, and reopens the store */
	RESUME_MS = 3000, /* for `protofs config set` to finish, which a handover would interrupt */
};

_Static_assert((int)RUN_OFFER_SIZE == (int)CLUSTER_OFFER_SIZE, "an offer");

static bool follow(void *arg)
{
	const struct placement *self = arg;
	char names[RUN_OFFER_SIZE] = "";

	if (!fs_is_fenced(self->fs))
		run_table_offer(fs_supervisors(self->fs), clock_now_ms(), names);
	cluster_set_offer(self->cluster, self->node,
			  (struct slice){.data = (const uint8_t *)names, .size = strlen(names)});
	return false;
}

static void hand_over(struct placement *self, uint32_t node)
{
	struct reterr failing, missing, event;
	const uint64_t now_ms = clock_now_ms();

	run_table_problems(fs_supervisors(self->fs), now_ms, &failing, &missing);
	const struct reterr *why = failing.code ? &failing : &missing;
	if (why->code == 0 || now_ms < self->yield_after_ms ||
	    !cluster_yield_to(self->cluster, node))
		return;
	self->yield_after_ms = now_ms + YIELD_AGAIN_MS;
	(void)reterr_set(
		&event, why->code,
		"this member hands over to member %u, as %.200s: see the log of `protofs run`. "
		"The setting run_handover=no prevents that",
		node, why->text);
	fs_report(self->fs, &event);
}

static bool lead(void *arg)
{
	struct placement *self = arg;
	struct run_offer offers[MEMBERS_MAX];
	struct cluster_config config;
	size_t count = 0;

	cluster_get_config(self->cluster, &config);
	run_lease_renew(&self->lease,
			config.count > 1 ? cluster_election_ms(self->cluster) : RUN_LEASE_FOREVER);
	for (unsigned i = 0; i < config.count; i++) {
		if (config.members[i].node == self->node)
			continue;
		offers[count].node = config.members[i].node;
		cluster_get_offer(self->cluster, offers[count].node, offers[count].names);
		count++;
	}
	const unsigned better =
		run_table_place(fs_supervisors(self->fs), offers, count, clock_now_ms());
	if (!properties_run_handover(self->properties)) {
		self->yield_after_ms = clock_now_ms() + RESUME_MS;
		return false;
	}
	for (size_t i = 0; i < count; i++)
		if ((better & 1U << i) && fs_leads(self->fs))
			hand_over(self, offers[i].node);
	return false;
}

/* Whether the commands of another member may still have their lease. */
static bool may_have_rival(struct cluster *cluster)
{
	struct cluster_config config;

	cluster_get_config(cluster, &config);
	return config.node_last > 1 && !cluster_was_handed_over(cluster);
}

int placement_start(struct placement *placement, struct fs *fs, struct properties *properties,
		    bool leads)
{
	placement->fs = fs;
	placement->properties = properties;
	placement->leads = leads;
	placement->thread = (struct retry){.attempt = leads ? lead : follow,
					   .arg = placement,
					   .pause_ms = RUN_LEASE_RENEW_MS,
					   .pause_max_ms = RUN_LEASE_RENEW_MS};
	if (leads)
		run_lease_init(&placement->lease, placement->mountpoint,
			       may_have_rival(placement->cluster) ? RUN_LEASE_WAIT_MS : 0);
	else
		placement->yield_after_ms = 0;
	fs_set_lease(fs, leads ? &placement->lease : NULL);
	(void)placement->thread.attempt(placement);
	return retry_start(&placement->thread);
}

void placement_stop(struct placement *placement)
{
	if (!placement)
		return;
	retry_stop(&placement->thread);
	if (placement->leads)
		run_lease_done(&placement->lease);
	placement->leads = false;
}
