/* Campaigns for the key `leader`, and keeps etcd's records equal to the leader's own. */
#include "cluster/coordinator/coordinator.h"

#include "cluster/consensus/coordination.h"
#include "cluster/coordinator/records.h"

constexpr int READ_IDLE_MS = 500; /* between reads while all is well; else COORDINATOR_POLL_MS */
constexpr int FAILURES_MAX = 2;

static void delay_campaign(struct coordinator *coordinator, uint64_t until_ms)
{
	if (until_ms > coordinator->campaign_after_ms)
		coordinator->campaign_after_ms = until_ms;
}

/* Gives up, and leaves the next campaign to the other members. */
static void back_off(struct coordinator *coordinator, const struct core *core)
{
	coordinator->state = COORDINATOR_WATCHING;
	coordinator->failures += coordinator->failures < FAILURES_MAX;
	delay_campaign(coordinator, core->now_ms + coordinator->failures * core->election_ms);
}

/* ---- Following the core ---------------------------------------------------------------------- */

static void lose_election(struct coordinator *coordinator, const struct core *core)
{
	if (!core_can_be_appointed(core) || !pair_is_armed(core, &coordinator->lease)) {
		back_off(coordinator, core);
	} else if (coordinator->state == COORDINATOR_APPOINTED) {
		coordinator->state = COORDINATOR_EVICTING;
		coordinator->evict_until_ms =
			core->now_ms + 1000 * lease_ttl_s(&coordinator->lease, core);
	}
	if (coordinator->state == COORDINATOR_EVICTING &&
	    core->now_ms >= coordinator->evict_until_ms)
		back_off(coordinator, core);
}

static void watch_core(struct coordinator *coordinator, struct core *core, uint64_t now_ms)
{
	core_set_time(core, now_ms);
	lease_check(&coordinator->lease, core);
	pair_watch(&coordinator->pair, core, &coordinator->lease);
	core->coordinator_down = coordinator->outage.state == OUTAGE_CONFIRMED;
	/* A member that has just voted waits for the winner. */
	if (coordinator->known_term != 0 && coordinator->known_term != core->state.term)
		delay_campaign(coordinator, core->now_ms + core->election_ms);
	coordinator->known_term = core->state.term;
	if (core->phase == CORE_LEADER || (core->phase == CORE_FOLLOWER && core_hears_leader(core)))
		coordinator->failures = 0;

	if (core->phase >= CORE_CATCH_UP)
		coordinator->state = COORDINATOR_LEADING;
	else if (coordinator->state == COORDINATOR_LEADING)
		back_off(coordinator, core);
	else if (core->phase == CORE_FOLLOWER && (coordinator->state == COORDINATOR_APPOINTED ||
						  coordinator->state == COORDINATOR_EVICTING))
		lose_election(coordinator, core);
}

/* ---- Writes. Each returns whether it has filled the transaction RET -------------------------- */

/* Replaces the key `leader`, whatever it was at the last read. */
static void put_leader(const struct coordinator *coordinator, const struct core *core,
		       uint64_t term, bool evicts, struct etcd_request *ret)
{
	const struct leader_record leader = {
		.member = core->node,
		.term = term,
		.evicts = evicts ? core_lease_of(core, core_partner(core)) : 0};

	record_expect(&coordinator->snapshot, "leader", ret);
	record_write_leader(&leader, coordinator->lease.id, &ret->writes[0]);
	record_write_term(term, &ret->writes[1]);
	ret->write_count = 2;
}

static bool changes_anything(const struct coordinator *coordinator,
			     const struct etcd_request *request)
{
	for (unsigned i = 0; i < request->write_count; i++)
		if (!record_is_stored(&coordinator->snapshot, &request->writes[i]))
			return true;
	return false;
}

/* Also repairs a restored etcd, and withdraws a change that an earlier leader left half done. */
static bool publish(const struct coordinator *coordinator, const struct core *core,
		    struct etcd_request *ret)
{
	const struct leader_record holder = record_read_leader(&coordinator->snapshot);
	const bool armed = pair_is_armed(core, &coordinator->lease);
	const bool proposes = core->proposal.state == PROPOSAL_PENDING;

	/* The holder of a later term either replaces this member, or is refused and resigns. */
	if (holder.member != core->node &&
	    (holder.term > core->state.term || !(core_has_majority(core) || armed)))
		return false;
	put_leader(coordinator, core, core->state.term, armed && coordinator->pair.stalled, ret);
	record_expect(&coordinator->snapshot, "config", ret);
	record_write_config(proposes ? &core->proposal.config : &core->state.config,
			    &ret->writes[ret->write_count++]);
	return changes_anything(coordinator, ret);
}

static bool resign(const struct coordinator *coordinator, struct etcd_request *ret)
{
	record_expect(&coordinator->snapshot, "leader", ret);
	ret->writes[0] = ret->compares[0];
	ret->writes[0].exists = false;
	ret->write_count = 1;
	return true;
}

/* Whether a live voter has a newer configuration, and so would refuse to vote for this one. */
static bool lags(const struct coordinator *coordinator, const struct core *core)
{
	const struct cluster_config *own = &core->state.config;

	for (unsigned i = 0; i < own->count; i++) {
		const struct alive_record other =
			record_read_alive(&coordinator->snapshot, own->members[i].node);
		if (own->members[i].votes &&
		    (other.config_term > own->term ||
		     (other.config_term == own->term && other.config_number > own->number)))
			return true;
	}
	return false;
}

static bool may_campaign(const struct coordinator *coordinator, const struct core *core)
{
	return core_can_be_appointed(core) && core->now_ms >= coordinator->campaign_after_ms;
}

/*
 * One or two voters take part in every election, and need not learn its term from etcd. A member
 * that `promote --force` has removed must not: with that term, it could go on alone and take the bucket.
 */
static uint64_t campaign_term(const struct coordinator *coordinator, const struct core *core)
{
	const uint64_t last = record_read_term(&coordinator->snapshot);

	if (cluster_config_voters(&core->state.config) <= 2 || last < core_next_term(core))
		return core_next_term(core);
	return last + 1;
}

static bool campaign(struct coordinator *coordinator, const struct core *core,
		     struct etcd_request *ret)
{
	if (!may_campaign(coordinator, core) ||
	    core->now_ms < coordinator->vacant_ms + core_deferral_ms(core) ||
	    (lags(coordinator, core) && core->now_ms < coordinator->vacant_ms + core->election_ms))
		return false;
	coordinator->state = COORDINATOR_CAMPAIGNING;
	coordinator->term = campaign_term(coordinator, core);
	put_leader(coordinator, core, coordinator->term, false, ret);
	record_expect(&coordinator->snapshot, "term", ret);
	return true;
}

static bool next_write(struct coordinator *coordinator, const struct core *core,
		       struct etcd_request *ret)
{
	const uint32_t holder = record_read_leader(&coordinator->snapshot).member;

	if (lease_next_write(&coordinator->lease, core, &coordinator->snapshot, ret))
		return true;
	if (coordinator->state == COORDINATOR_LEADING)
		return publish(coordinator, core, ret);
	if (coordinator->state == COORDINATOR_EVICTING && holder == core->node) {
		put_leader(coordinator, core, coordinator->term, true, ret);
		return changes_anything(coordinator, ret);
	}
	if (coordinator->state != COORDINATOR_WATCHING)
		return false;
	if (holder == core->node)
		return resign(coordinator, ret);
	return holder == 0 && campaign(coordinator, core, ret);
}

static bool next_request(struct coordinator *coordinator, const struct core *core,
			 struct etcd_request *ret)
{
	const bool idle = core_hears_leader(core) && !coordinator->pair.stalled &&
			  core->proposal.state == PROPOSAL_NONE &&
			  coordinator_readiness(coordinator, core) == COORDINATOR_READY;

	ret->call = ETCD_TXN;
	ret->compare_count = ret->write_count = 0;
	if (lease_next(&coordinator->lease, core, ret) || !coordinator->has_snapshot ||
	    next_write(coordinator, core, ret))
		return true;
	ret->compare_count = ret->write_count = 0;
	if (core->now_ms >= coordinator->outage.probe_ms) {
		outage_make_probe(ret);
		return true;
	}
	return core->now_ms >= coordinator->read_ms + (idle ? READ_IDLE_MS : COORDINATOR_POLL_MS);
}

bool coordinator_next(struct coordinator *coordinator, struct core *core, uint64_t now_ms,
		      struct etcd_request *ret)
{
	watch_core(coordinator, core, now_ms);
	if (core->now_ms < coordinator->retry_ms || !next_request(coordinator, core, ret))
		return false;
	coordinator->call = ret->call;
	coordinator->puts = ret->write_count > 0 && ret->writes[0].exists;
	coordinator->sent_ms = core->now_ms;
	coordinator->partner_lease = core_lease_of(core, core_partner(core));
	return true;
}

/* ---- Decisions. One that the core cannot save is made again after a later read --------------- */

static bool has_survived(const struct coordinator *coordinator, const struct core *core)
{
	return pair_has_survived(core, &coordinator->lease, coordinator->partner_lease,
				 &coordinator->snapshot);
}

static int decide_as_leader(struct coordinator *coordinator, struct core *core)
{
	struct etcd_entry proposed;

	if (coordinator->pair.stalled && has_survived(coordinator, core))
		return core_go_alone(core, core->state.term, false);
	int r = pair_update(core, &coordinator->lease, &coordinator->snapshot);
	if (r < 0 || core->proposal.state != PROPOSAL_PENDING ||
	    record_read_leader(&coordinator->snapshot).member != core->node)
		return r;
	record_write_config(&core->proposal.config, &proposed);
	return record_is_stored(&coordinator->snapshot, &proposed)
		       ? pair_approve(core, &coordinator->lease, &coordinator->snapshot)
		       : 0;
}

/* The member holds the key `leader`, but may have heard of a later term since it campaigned. */
static int decide_as_appointee(struct coordinator *coordinator, struct core *core)
{
	if (!core_can_be_appointed(core) || coordinator->term < core_next_term(core)) {
		back_off(coordinator, core);
		return 0;
	}
	if (has_survived(coordinator, core))
		return core_go_alone(core, coordinator->term, false);
	if (coordinator->state == COORDINATOR_APPOINTED)
		core_appoint(core, coordinator->term);
	return 0;
}

/* A removed member never finds the key vacant. It asks the others, who tell it of its removal. */
static void check_membership(struct coordinator *coordinator, struct core *core)
{
	if (!record_omits_member(&coordinator->snapshot, core->node) ||
	    !may_campaign(coordinator, core))
		return;
	core_appoint(core, core_next_term(core));
	back_off(coordinator, core);
}

static int decide(struct coordinator *coordinator, struct core *core, bool appointed)
{
	const struct leader_record holder = record_read_leader(&coordinator->snapshot);

	if (holder.member != 0)
		coordinator->vacant_ms = 0;
	else if (coordinator->vacant_ms == 0)
		coordinator->vacant_ms = core->now_ms;
	if (holder.evicts != 0 && holder.evicts == coordinator->lease.id)
		lease_end(&coordinator->lease); /* P5 */
	if (coordinator->lease.state != LEASE_HELD)
		return 0;
	if (core->phase == CORE_LEADER)
		return decide_as_leader(coordinator, core);
	if (appointed ||
	    (coordinator->state == COORDINATOR_EVICTING && holder.member == core->node))
		return decide_as_appointee(coordinator, core);
	if (coordinator->state == COORDINATOR_WATCHING && holder.member != 0)
		check_membership(coordinator, core);
	return 0;
}

void coordinator_handle_reply(struct coordinator *coordinator, struct core *core,
			      const struct etcd_reply *reply, uint64_t now_ms)
{
	watch_core(coordinator, core, now_ms);
	const bool campaigned = coordinator->state == COORDINATOR_CAMPAIGNING;
	const bool appointed = campaigned && reply && reply->succeeded;

	if (campaigned)
		coordinator->state = appointed ? COORDINATOR_APPOINTED : COORDINATOR_WATCHING;
	if (coordinator->call != ETCD_REVOKE) /* the lease has usually expired */
		outage_note(&coordinator->outage, coordinator->puts, !reply, core->now_ms);
	if (!reply) {
		coordinator->has_snapshot = false;
		coordinator->retry_ms = core->now_ms + COORDINATOR_POLL_MS;
		return;
	}
	lease_handle_reply(&coordinator->lease, core, coordinator->call, coordinator->sent_ms,
			   reply);
	if (coordinator->call != ETCD_TXN) {
		coordinator->has_snapshot &= coordinator->call == ETCD_KEEPALIVE;
		return;
	}
	coordinator->has_snapshot = true;
	coordinator->read_ms = core->now_ms;
	coordinator->snapshot.count = reply->snapshot.count;
	for (unsigned i = 0; i < reply->snapshot.count; i++)
		coordinator->snapshot.entries[i] = reply->snapshot.entries[i];
	if (decide(coordinator, core, appointed) < 0 && appointed)
		back_off(coordinator, core);
}

enum coordinator_readiness coordinator_readiness(const struct coordinator *coordinator,
						 const struct core *core)
{
	const uint32_t partner = core_partner(core);
	const uint64_t named = core_lease_of(core, partner);

	if (coordinator->lease.state != LEASE_HELD || coordinator->outage.state == OUTAGE_CONFIRMED)
		return COORDINATOR_NO_ETCD;
	if (partner != 0 && (!pair_is_armed(core, &coordinator->lease) || named == 0 ||
			     record_read_alive(&coordinator->snapshot, partner).lease != named))
		return COORDINATOR_UNPAIRED;
	return COORDINATOR_READY;
}
