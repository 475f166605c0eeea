/* The cluster simulator (consensus/sim.h) with etcd, and the production coordinator on each member. */
#ifndef PROTOFS_TESTS_UNIT_CLUSTER_COORDINATOR_WORLD_H
#define PROTOFS_TESTS_UNIT_CLUSTER_COORDINATOR_WORLD_H

#include "cluster/consensus/coordination.h"
#include "cluster/coordinator/coordinator.h"
#include "cluster/coordinator/records.h"
#include "tests/unit/cluster/consensus/program.h"
#include "tests/unit/cluster/coordinator/etcd_model.h"

constexpr int CALL_TIMEOUT_MS = 1000;

/* A member's coordinator, and its request in flight. */
struct agent {
	enum { AGENT_OFF, AGENT_IDLE, AGENT_SENT, AGENT_ANSWERED, AGENT_FAILED } state;
	struct coordinator coordinator;
	struct etcd_request request;
	struct etcd_reply reply;
	uint64_t due_ms;       /* of the next step of the request */
	uint64_t cut_until_ms; /* it does not reach etcd */
	uint64_t hold_ms; /* it gets no reply before this time, as if its thread were starved */
};

struct world {
	struct program program;
	struct etcd_model etcd, backup;
	uint64_t down_until_ms, restored_ms, leases_made;
	struct agent agents[SIM_MEMBERS_MAX];
	struct etcd_request late; /* has timed out, and still reaches etcd at LATE_MS */
	uint64_t late_ms;
	struct etcd_reply discarded;
	uint64_t went_alone;
};

static const struct etcd_settings world_etcd = {.urls = "http://etcd"};

static struct agent *agent_of(struct world *w, const struct sim_member *m)
{
	return &w->agents[m - w->program.sim.members];
}

static bool world_call(struct world *w, const struct etcd_request *request, struct etcd_reply *ret)
{
	const uint64_t now_ms = w->program.sim.now_ms;

	return now_ms >= w->down_until_ms &&
	       model_call(&w->etcd, request, ++w->leases_made, now_ms, ret);
}

static void world_stop_etcd(struct world *w, uint64_t for_ms)
{
	w->down_until_ms = w->program.sim.now_ms + for_ms;
	model_restart(&w->etcd, w->down_until_ms);
}

static void world_restore(struct world *w)
{
	sim_trace(&w->program.sim, "etcd is restored");
	w->etcd = w->backup;
	w->restored_ms = w->program.sim.now_ms;
	world_stop_etcd(w, 0);
}

static void agent_deliver(struct world *w, struct agent *a)
{
	struct sim *sim = &w->program.sim;
	const bool reaches = sim->now_ms >= a->cut_until_ms && sim->now_ms >= w->down_until_ms;
	const bool late = reaches && sim_happens(sim, 30);

	if (late) {
		w->late = a->request;
		w->late_ms = sim->now_ms + sim_random(sim, 8000);
	}
	const bool answered = reaches && !late && world_call(w, &a->request, &a->reply) &&
			      !sim_happens(sim, 30);
	a->state = answered ? AGENT_ANSWERED : AGENT_FAILED;
	a->due_ms = sim->now_ms +
		    (answered && !sim_happens(sim, 30) ? 0 : sim_random(sim, CALL_TIMEOUT_MS));
}

static void agent_take_reply(struct world *w, struct sim_member *m, struct agent *a)
{
	struct sim *sim = &w->program.sim;
	const bool paired = core_is_paired(&m->core);

	coordinator_handle_reply(&a->coordinator, &m->core,
				 a->state == AGENT_ANSWERED ? &a->reply : nullptr, sim->now_ms);
	a->state = AGENT_IDLE;
	if (paired && cluster_config_voters(&m->disk.config) == 1) {
		sim_trace(sim, "%u: goes on alone", m->node);
		w->went_alone++;
	}
}

static void agent_round(struct world *w, struct sim_member *m)
{
	struct sim *sim = &w->program.sim;
	struct agent *a = agent_of(w, m);

	if (!m->up || !core_uses_etcd(&m->core)) {
		a->state = AGENT_OFF;
		return;
	}
	if (a->state == AGENT_OFF) {
		memset(&a->coordinator, 0, sizeof(a->coordinator));
		a->state = AGENT_IDLE;
	}
	if (a->state == AGENT_SENT)
		agent_deliver(w, a);
	if (!sim_runs(m))
		return;
	if (a->state > AGENT_SENT && sim->now_ms >= a->due_ms && sim->now_ms >= a->hold_ms)
		agent_take_reply(w, m, a);
	if (a->state == AGENT_IDLE &&
	    coordinator_next(&a->coordinator, &m->core, sim->now_ms, &a->request))
		a->state = AGENT_SENT;
}

/* Stricter than the promises: the second member would lose data as soon as the first has any. */
static void check_one_sole_voter(const struct sim *sim)
{
	unsigned count = 0;

	for (unsigned i = 0; i < sim->count; i++) {
		const struct sim_member *m = &sim->members[i];
		const struct member *self = cluster_config_find(&m->disk.config, m->node);
		count += !m->out && self && self->votes &&
			 cluster_config_voters(&m->disk.config) == 1;
	}
	if (count > 1)
		sim_fail(sim, "two members go on alone");
}

static void world_round(struct world *w)
{
	struct sim *sim = &w->program.sim;

	round_of(&w->program);
	model_expire(&w->etcd, sim->now_ms);
	if (w->late_ms != 0 && sim->now_ms >= w->late_ms) {
		(void)world_call(w, &w->late, &w->discarded);
		w->late_ms = 0;
	}
	for (unsigned i = 0; i < sim->count; i++) {
		struct sim_member *m = &sim->members[i];
		agent_round(w, m);
		m->paired_ms = pair_holds_until(&m->core, &w->agents[i].coordinator.lease);
	}
	check_one_sole_voter(sim);
}

/* A calm cluster of COUNT machines, of which the first VOTERS are members. */
static void world_init(struct world *w, uint64_t seed, unsigned count, unsigned voters)
{
	struct sim *sim = &w->program.sim;

	memset(w, 0, sizeof(*w));
	sim_init(sim, seed, count, voters);
	sim->calm = true;
	for (unsigned i = 0; i < voters; i++)
		sim->members[i].disk.config.etcd = sim->members[i].core.state.config.etcd =
			world_etcd;
}

static bool world_is_ready(struct world *w, const struct sim_member *leader)
{
	struct etcd_entry config;

	if (!core_uses_etcd(&leader->core))
		return true;
	for (unsigned i = 0; i < w->program.sim.count; i++) {
		const struct sim_member *m = &w->program.sim.members[i];
		if (is_member(m, leader) && (!core_is_voter(&leader->core, m->node) ||
					     coordinator_readiness(&w->agents[i].coordinator,
								   &m->core) != COORDINATOR_READY))
			return false;
	}
	const struct leader_record holder = record_read_leader(&w->etcd.keys);
	record_write_config(&leader->disk.config, &config);
	return holder.member == leader->node && holder.term == leader->disk.term &&
	       holder.evicts == 0 && record_is_stored(&w->etcd.keys, &config);
}

/* Runs until all members have the same data and could take over, and etcd describes them. */
static struct sim_member *world_settle(struct world *w)
{
	for (unsigned i = 0; i < ROUNDS_TO_SETTLE; i++) {
		world_round(w);
		struct sim_member *leader = settled(&w->program);
		if (leader && world_is_ready(w, leader))
			return leader;
	}
	sim_tell(&w->program.sim);
	sim_fail(&w->program.sim, "the members and etcd do not come to the same");
	return nullptr;
}

#endif
