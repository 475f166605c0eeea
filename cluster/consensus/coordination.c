/* Applies the decisions of an external coordinator on the membership. */
#include "cluster/consensus/coordination.h"

#include <errno.h>
#include <string.h>

#include "base/invariant.h"

static void name_leases(const struct core *core, uint64_t own_lease, uint64_t partner_lease,
			struct cluster_config *config)
{
	for (unsigned i = 0; i < config->count; i++) {
		struct member *member = &config->members[i];
		member->lease = member->node == core->node ? own_lease : partner_lease;
		if (!member->votes)
			member->lease = 0;
	}
}

bool core_uses_etcd(const struct core *core)
{
	return core->state.config.etcd.urls[0] != '\0';
}

/* ---- Proposals ------------------------------------------------------------------------------- */

int core_propose(struct core *core, const struct cluster_config *next)
{
	if (core->proposal.state == PROPOSAL_PENDING)
		return -EAGAIN;
	core->proposal = (struct proposal){
		.state = PROPOSAL_PENDING,
		.number = core->proposal.number + 1,
		.withdrawn = core->proposal.withdrawn,
		.made_ms = core->now_ms,
		.config = *next,
	};
	return -EINPROGRESS;
}

void core_withdraw(struct core *core)
{
	if (core->proposal.state == PROPOSAL_PENDING)
		core->proposal.withdrawn = core->proposal.number;
	core->proposal.state = PROPOSAL_NONE;
}

void core_check_proposal(struct core *core)
{
	if (core->now_ms >= core->proposal.made_ms + CORE_PROPOSAL_MS)
		core_withdraw(core);
}

int core_approve(struct core *core, uint64_t own_lease, uint64_t partner_lease)
{
	struct cluster_config next = core->proposal.config;
	const bool pairs = cluster_config_voters(&core->state.config) == 1 &&
			   cluster_config_voters(&next) == 2;

	invariant(core->proposal.state == PROPOSAL_PENDING);
	/* P4: a partner that may still go on alone would not notice a new quorum. */
	if (core_is_paired(core))
		return -EAGAIN;
	for (unsigned i = 0; i < next.count; i++) { /* an address may have changed meanwhile */
		const struct member *now =
			cluster_config_find(&core->state.config, next.members[i].node);
		if (now)
			memcpy(next.members[i].address, now->address, sizeof(now->address));
	}
	name_leases(core, pairs ? own_lease : 0, pairs ? partner_lease : 0, &next);
	int r = core_install_config(core, &next);
	if (r < 0)
		return r;
	core->proposal.state = PROPOSAL_NONE;
	core->pair_agreed = pairs; /* P2: a former learner holds no earlier pairing */
	return 0;
}

int core_set_coordinator(struct core *core, const struct etcd_settings *etcd)
{
	struct cluster_config next = core->state.config;

	next.etcd = *etcd;
	name_leases(core, 0, 0, &next);
	int r = core_install_config(core, &next);
	if (r == 0)
		core_withdraw(core);
	return r;
}

/* ---- Two voters ------------------------------------------------------------------------------ */

uint32_t core_partner(const struct core *core)
{
	const struct cluster_config *config = &core->state.config;

	if (cluster_config_voters(config) != 2 || !core_is_voter(core, core->node))
		return 0;
	for (unsigned i = 0; i < config->count; i++)
		if (config->members[i].votes && config->members[i].node != core->node)
			return config->members[i].node;
	return 0;
}

uint64_t core_lease_of(const struct core *core, uint32_t node)
{
	const struct member *member = cluster_config_find(&core->state.config, node);

	return member ? member->lease : 0;
}

bool core_is_paired(const struct core *core)
{
	return core_lease_of(core, core->node) != 0 || core_lease_of(core, core_partner(core)) != 0;
}

int core_pair(struct core *core, uint64_t own_lease, uint64_t partner_lease)
{
	struct cluster_config next = core->state.config;

	name_leases(core, own_lease, partner_lease, &next);
	return core_install_config(core, &next);
}

static void drop_partner(const struct core *core, bool removes, struct cluster_config *config)
{
	unsigned count = 0;

	name_leases(core, 0, 0, config);
	for (unsigned i = 0; i < config->count; i++) {
		const bool drops = config->members[i].node == core_partner(core);
		config->members[i].votes &= !drops;
		if (!drops || !removes)
			config->members[count++] = config->members[i];
	}
	config->count = count;
}

/* What waited for the partner is committed now. */
static void commit_alone(struct core *core)
{
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		core->peers[i].round_due = true;
	for (uint32_t i = 0; i < core->segment_count; i++)
		core_advance_committed(core, &core->segments[i]);
	core_advance_point(core);
}

int core_go_alone(struct core *core, uint64_t term, bool removes)
{
	const bool leads = core->phase == CORE_LEADER;
	struct member_state next = core->state;

	drop_partner(core, removes, &next.config);
	next.config.number++;
	if (!leads) {
		/* One write, so that the partner's configuration is never the newer one. */
		next.term = next.config.term = term;
		next.vote = core->node;
		next.config.number = config_number_membership(next.config.number);
	}
	int r = core_save(core, &next);
	if (r < 0)
		return r;
	core_withdraw(core);
	core_assign_slots(core);
	if (leads) {
		commit_alone(core);
		return 0;
	}
	core->leader = 0;
	core->connection = 0;
	core_appoint(core, term);
	return 0;
}
