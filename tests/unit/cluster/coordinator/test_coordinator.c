/*
 * The etcd coordinator in virtual time. Whatever happens to etcd and to the members, nothing that was
 * acknowledged is lost; and after one failure a cluster of two or more commits again within 10 s.
 *
 * SIM_SEED=n runs one seed, and SIM_SEEDS=n that many.
 */
#include <check.h>

#include "tests/lib/seeds.h"
#include "tests/lib/thorough.h"
#include "tests/unit/cluster/coordinator/world.h"

constexpr int SEEDS = THOROUGH ? 24 : 6;
constexpr int EPISODES = 16;
constexpr int PAIR_LEASE_MS = 5000;
constexpr int FAILOVER_MS = 10000;
constexpr int FOREVER_MS = 1000000;

static struct world world;
static struct sim *const sim = &world.program.sim;

static void run_for(uint64_t ms)
{
	for (const uint64_t until_ms = sim->now_ms + ms; sim->now_ms < until_ms;)
		world_round(&world);
}

static void power_off(struct sim_member *m, uint64_t for_ms)
{
	if (m->up)
		sim_stop(m);
	m->opens_ms = sim->now_ms + for_ms;
	agent_of(&world, m)->state = AGENT_OFF;
}

/* M reaches no other member. */
static void isolate(struct sim_member *m, uint64_t for_ms)
{
	m->apart_until_ms = sim->now_ms + for_ms;
}

static void cut_from_etcd(struct sim_member *m, uint64_t for_ms)
{
	agent_of(&world, m)->cut_until_ms = sim->now_ms + for_ms;
}

static void lose_messages(void)
{
	for (unsigned i = 0; i < SIM_CONNECTIONS_MAX; i++)
		if (sim->connections[i].number != 0)
			sim_free(&sim->connections[i], sim);
}

static void heal(void)
{
	sim->calm = true;
	for (unsigned i = 0; i < sim->count; i++) {
		struct sim_member *m = &sim->members[i];
		m->store.space = m->paused_until_ms = m->apart_until_ms = m->opens_ms = 0;
		world.agents[i].cut_until_ms = world.agents[i].hold_ms = 0;
	}
	world.etcd.full = false;
	if (world.down_until_ms > sim->now_ms)
		world_stop_etcd(&world, 0);
}

static void finish(void)
{
	struct reterr err;

	heal();
	struct sim_member *leader = world_settle(&world);
	check_promises(&world.program, leader);
	for (unsigned i = 0; i < sim->count; i++)
		if (is_member(&sim->members[i], leader) &&
		    !sink_model_agree(&leader->store, &sim->members[i].store, &err))
			sim_fail(sim, err.text);
	sim_done(sim);
}

/* ---- Random faults --------------------------------------------------------------------------- */

static void switch_coordinator(struct sim_member *m)
{
	static const struct etcd_settings embedded;

	if (sim_runs(m) &&
	    core_set_coordinator(&m->core, core_uses_etcd(&m->core) && sim_random(sim, 3) == 0
						   ? &embedded
						   : &world_etcd) == 0)
		sim_trace(sim, "%u: sets the coordinator", m->node);
}

/* Two restores within one lease are two live copies of etcd, which two voters do not survive. */
static void restore_etcd(void)
{
	if (sim->now_ms < world.restored_ms + PAIR_LEASE_MS)
		return;
	if (sim_random(sim, 4) == 0)
		world.backup.keys.count = world.backup.lease_count = 0;
	world_restore(&world);
}

static void strike(void)
{
	struct sim_member *m = &sim->members[sim_random(sim, sim->count)];
	const uint64_t for_ms = sim_random(sim, 3 * PAIR_LEASE_MS);

	switch (sim_random(sim, 12)) {
	case 0:
		power_off(m, for_ms);
		break;
	case 1:
		m->paused_until_ms = sim->now_ms + for_ms;
		break;
	case 2:
	case 3:
		isolate(m, for_ms);
		break;
	case 4:
	case 5:
		cut_from_etcd(m, for_ms);
		break;
	case 6:
		agent_of(&world, m)->hold_ms = sim->now_ms + for_ms;
		break;
	case 7:
		world_stop_etcd(&world, for_ms / 2);
		break;
	case 8:
		world.backup = world.etcd;
		break;
	case 9:
	case 10:
		restore_etcd();
		break;
	default:
		switch_coordinator(m);
		break;
	}
}

/* Either a storm of the simulator's own faults, or a time that is long enough for leases. */
static void run_episode(void)
{
	const uint64_t until_ms = sim->now_ms + sim_random(sim, 8000);

	sim->calm = sim_random(sim, 4) != 0;
	world.program.keeps_members = sim_random(sim, 5) != 0;
	while (sim->now_ms < until_ms) {
		world_round(&world);
		if (sim_random(sim, sim->calm ? 150 : 30) == 0)
			strike();
		if (sim->calm && sim_random(sim, 4) == 0)
			run_program(&world.program, &sim->members[sim_random(sim, sim->count)]);
	}
	if (sim_random(sim, 2) == 0) {
		heal();
		(void)world_settle(&world);
	}
}

/* The second time with read leases, under which no read may be stale either. */
START_TEST(nothing_acknowledged_is_lost)
{
	static const unsigned shapes[][2] = {{2, 2}, {3, 2}, {2, 2}, {3, 3}, {2, 1}, {5, 5}};
	const struct seeds seeds = seeds_to_run(0, SEEDS);
	uint64_t kept = 0, alone = 0, changes = 0;

	for (uint64_t seed = seeds.first; seed < seeds.first + seeds.count; seed++) {
		const unsigned *shape = shapes[seed % ARRAY_SIZE(shapes)];
		world_init(&world, seed, shape[0], shape[1]);
		sim->shared = _i == 1;
		for (unsigned i = 0; i < EPISODES; i++)
			run_episode();
		finish();
		kept += world.program.kept;
		changes += world.program.changes;
		alone += world.went_alone;
	}
	if (getenv("SIM_TELL"))
		(void)fprintf(stderr, "%llu promises kept, %llu changes, %llu times alone\n",
			      (unsigned long long)kept, (unsigned long long)changes,
			      (unsigned long long)alone);
	ck_assert(seeds.selected || (kept > seeds.count && changes > 0 && alone > 0));
}
END_TEST

/* ---- Directed faults ------------------------------------------------------------------------- */

static struct sim_member *begin(uint64_t seed, unsigned members)
{
	world_init(&world, seed, members, members);
	world.program.keeps_members = true;
	return world_settle(&world);
}

static struct sim_member *next_of(const struct sim_member *m)
{
	return &sim->members[m->node % sim->count];
}

/* The member that first has a new write acknowledged within MS, or nullptr. */
static struct sim_member *commit_within(uint64_t ms)
{
	struct program *p = &world.program;
	const unsigned first = p->promise_count;
	uint64_t asked[SIM_MEMBERS_MAX] = {};

	for (const uint64_t until_ms = sim->now_ms + ms; sim->now_ms < until_ms;) {
		for (unsigned i = 0; i < sim->count; i++) {
			struct sim_member *m = &sim->members[i];
			if (!sim_runs(m) || m->open != SIM_WRITES || m->core.phase != CORE_LEADER ||
			    asked[i] == m->disk.term)
				continue;
			asked[i] = m->disk.term;
			check_promises(p, m);
			p->segments[i] = (struct uuid){{}};
			write_more(p, m);
			sync_all(p, m);
		}
		world_round(&world);
		for (unsigned i = first; i < p->promise_count; i++)
			if (p->promises[i].kept)
				return &sim->members[p->promises[i].member];
	}
	return nullptr;
}

enum failure { DIES, DIES_WITH_ETCD_LEADER, FREEZES, LOSES_MEMBERS, LOSES_ALL, FAILURES };

static void inflict(struct sim_member *m, enum failure failure)
{
	if (failure == DIES || failure == DIES_WITH_ETCD_LEADER)
		power_off(m, FOREVER_MS);
	if (failure == DIES_WITH_ETCD_LEADER)
		world_stop_etcd(&world, 2500);
	if (failure == FREEZES)
		m->paused_until_ms = sim->now_ms + FOREVER_MS;
	if (failure == LOSES_MEMBERS || failure == LOSES_ALL)
		isolate(m, FOREVER_MS);
	if (failure == LOSES_ALL)
		cut_from_etcd(m, FOREVER_MS);
}

START_TEST(commits_go_on_after_any_one_failure)
{
	for (uint64_t seed = 0; seed < (THOROUGH ? 40 : 8); seed++) {
		struct sim_member *leader = begin(seed, 2 + (unsigned)(seed / 2 % 4));
		struct sim_member *victim = seed % 2 ? leader : next_of(leader);
		const uint64_t term = leader->disk.term;
		ck_assert_ptr_eq(commit_within(FAILOVER_MS), leader);
		inflict(victim, (enum failure)_i);
		struct sim_member *survivor = commit_within(FAILOVER_MS);
		ck_assert_ptr_nonnull(survivor);
		if (victim != leader)
			ck_assert(survivor == leader && leader->disk.term == term);
		run_for(FAILOVER_MS);
		if (victim != survivor && sim_runs(victim))
			ck_assert_int_ne(victim->core.phase, CORE_LEADER);
		finish();
	}
}
END_TEST

START_TEST(a_full_partner_is_dropped)
{
	struct sim_member *leader = begin(1, 2);

	ck_assert_ptr_eq(commit_within(FAILOVER_MS), leader);
	next_of(leader)->store.space = sink_model_used(&next_of(leader)->store);
	ck_assert_ptr_eq(commit_within(FAILOVER_MS), leader);
	finish();
}
END_TEST

START_TEST(a_full_leader_hands_over_to_its_partner)
{
	struct sim_member *leader = begin(1, 2);

	ck_assert_ptr_eq(commit_within(FAILOVER_MS), leader);
	leader->store.space = sink_model_used(&leader->store);
	run_for(FAILOVER_MS / 2);
	ck_assert_ptr_eq(commit_within(FAILOVER_MS / 2), next_of(leader));
	finish();
}
END_TEST

/* Neither is the leader, and both keep their leases. */
START_TEST(one_of_two_partitioned_followers_continues)
{
	struct sim_member *leader = begin(1, 2);

	isolate(leader, FOREVER_MS);
	core_step_down(&leader->core);
	ck_assert_ptr_nonnull(commit_within(FAILOVER_MS));
	finish();
}
END_TEST

START_TEST(a_leader_with_its_quorum_outlasts_every_fault_of_etcd)
{
	struct sim_member *leader = begin(1, (unsigned)_i);
	const uint64_t term = leader->disk.term;

	world_stop_etcd(&world, FOREVER_MS);
	run_for(2 * FAILOVER_MS);
	ck_assert_ptr_eq(commit_within(200), leader);
	world_restore(&world); /* the backup is empty */
	ck_assert_ptr_eq(world_settle(&world), leader);
	cut_from_etcd(leader, FOREVER_MS);
	run_for(2 * FAILOVER_MS);
	ck_assert_ptr_eq(commit_within(200), leader);
	ck_assert_uint_eq(leader->disk.term, term);
	finish();
}
END_TEST

START_TEST(without_etcd_there_is_no_election_and_no_membership_change)
{
	struct sim_member *leader = begin(1, 3);
	struct cluster_config fewer = leader->disk.config;

	fewer.members[leader->node == 3 ? 0 : 2].votes = false;
	world_stop_etcd(&world, FOREVER_MS);
	run_for(CALL_TIMEOUT_MS);
	ck_assert_int_eq(core_set_config(&leader->core, &fewer), -EINPROGRESS);
	run_for(CORE_PROPOSAL_MS + 100);
	ck_assert_uint_eq(cluster_config_voters(&leader->disk.config), 3);
	ck_assert_uint_eq(leader->core.proposal.withdrawn, leader->core.proposal.number);
	power_off(leader, FOREVER_MS);
	ck_assert_ptr_null(commit_within(2 * FAILOVER_MS));
	finish();
}
END_TEST

START_TEST(an_idle_cluster_notices_that_etcd_takes_no_writes)
{
	struct sim_member *leader = begin(1, 3);

	world.etcd.full = true;
	run_for(FAILOVER_MS / 2);
	for (unsigned i = 0; i < 100; i++) {
		ck_assert_int_eq(coordinator_readiness(&world.agents[i % 3].coordinator,
						       &sim->members[i % 3].core),
				 COORDINATOR_NO_ETCD);
		run_for(50);
	}
	ck_assert_ptr_eq(commit_within(200), leader);
	finish();
	ck_assert_ptr_null(model_key(&world.etcd, "probe"));
}
END_TEST

/* The leader reboots, or the follower, or both, while etcd is down or full. */
START_TEST(a_pair_survives_a_reboot_without_etcd)
{
	struct sim_member *leader = begin((uint64_t)_i, 2);

	if (_i < 3)
		world_stop_etcd(&world, FOREVER_MS);
	else
		world.etcd.full = true;
	if (_i % 3 != 0)
		power_off(leader, 2 * FAILOVER_MS);
	if (_i % 3 != 1)
		power_off(next_of(leader), 2 * FAILOVER_MS);
	run_for(2 * FAILOVER_MS);
	ck_assert_ptr_nonnull(commit_within(FAILOVER_MS));
	finish();
}
END_TEST

/* etcd has an election timeout of _I seconds, and loses its leader together with one voter. */
START_TEST(a_pair_outlasts_a_slow_election_in_etcd)
{
	const uint64_t timeout_s = (uint64_t)_i;

	world_init(&world, 1, 2, 2);
	world.program.keeps_members = true;
	world.etcd.floor_s = (3 * timeout_s + 1) / 2;
	struct sim_member *leader = world_settle(&world);
	inflict(leader, DIES);
	world_stop_etcd(&world, 2500 * timeout_s);
	ck_assert_ptr_eq(commit_within(timeout_s * FAILOVER_MS), next_of(leader));
	finish();
}
END_TEST

/* The term in etcd is that of a partner which was forced, and which has claimed the bucket with it. */
START_TEST(a_member_that_goes_on_alone_takes_no_term_from_etcd)
{
	struct sim_member *leader = begin(1, 2), *follower = next_of(leader);

	inflict(leader, DIES);
	record_write_term(1000000, model_key(&world.etcd, "term"));
	ck_assert_ptr_eq(commit_within(FAILOVER_MS), follower);
	ck_assert_uint_lt(follower->disk.term, 1000000);
	finish();
}
END_TEST

/* P1. The follower is dropped while it is frozen, and wakes to an etcd that has its lease again. */
START_TEST(a_dropped_member_distrusts_a_restored_etcd)
{
	struct sim_member *leader = begin(1, 2), *stale = next_of(leader);
	const uint64_t lease = agent_of(&world, leader)->coordinator.lease.id;

	world.backup = world.etcd;
	isolate(stale, FOREVER_MS);
	inflict(stale, FREEZES);
	ck_assert_ptr_eq(commit_within(FAILOVER_MS), leader);
	inflict(leader, DIES);
	world_restore(&world);
	model_revoke(&world.etcd, model_lease(&world.etcd, lease));
	stale->paused_until_ms = 0;
	ck_assert_ptr_null(commit_within(3 * FAILOVER_MS));
	finish();
}
END_TEST

/* P1. Each member misses the lease of the other, but also its own. */
START_TEST(two_partitioned_members_distrust_an_emptied_etcd)
{
	struct sim_member *leader = begin(1, 2);

	isolate(leader, FOREVER_MS);
	run_for(CORE_PING_MS);
	world_restore(&world);
	for (unsigned i = 0; i < 2; i++) /* only the keys are lost, so the renewals succeed */
		world.etcd.leases[world.etcd.lease_count++] = (struct model_lease){
			world.agents[i].coordinator.lease.id, PAIR_LEASE_MS / 1000, UINT64_MAX};
	ck_assert_ptr_null(commit_within(3 * FAILOVER_MS));
	finish();
}
END_TEST

/* P2. The leader gets a new lease and pairs it, but the follower still holds the earlier pairing. */
START_TEST(a_pairing_counts_only_once_the_partner_has_it)
{
	struct sim_member *leader = begin(1, 2), *follower = next_of(leader);
	struct lease *lease = &agent_of(&world, leader)->coordinator.lease;
	const uint64_t earlier = lease->id;

	follower->paused_until_ms = sim->now_ms + FOREVER_MS;
	lease_end(lease);
	while (core_lease_of(&leader->core, leader->node) == earlier)
		world_round(&world);
	lose_messages();
	isolate(leader, FOREVER_MS);
	follower->paused_until_ms = 0;
	ck_assert_ptr_eq(commit_within(3 * FAILOVER_MS), follower);
	inflict(follower, DIES);
	ck_assert_ptr_null(commit_within(3 * FAILOVER_MS));
	finish();
}
END_TEST

/* P3. The partner's lease may have begun after the read. */
START_TEST(a_read_from_before_the_pairing_proves_nothing)
{
	static const struct etcd_snapshot empty;
	struct sim_member *m = next_of(begin(1, 2));
	const struct lease *lease = &agent_of(&world, m)->coordinator.lease;
	const uint64_t named = core_lease_of(&m->core, core_partner(&m->core));

	ck_assert(pair_has_survived(&m->core, lease, named, &empty));
	ck_assert(!pair_has_survived(&m->core, lease, named + 1, &empty));
	finish();
}
END_TEST

/* P4. The operator removes a follower that has just stopped to answer, and that outlives the leader. */
START_TEST(a_paired_member_is_not_removed_behind_its_back)
{
	struct sim_member *leader = begin(1, 2), *follower = next_of(leader);
	struct cluster_config only = leader->disk.config;

	only.members[0] = *cluster_config_find(&leader->disk.config, leader->node);
	only.count = 1;
	inflict(follower, FREEZES);
	run_for(50);
	ck_assert_int_eq(core_set_config(&leader->core, &only), -EINPROGRESS);
	run_for(200);
	lose_messages();
	inflict(leader, DIES);
	follower->paused_until_ms = 0;
	ck_assert_ptr_eq(commit_within(FAILOVER_MS), follower);
	finish();
}
END_TEST

START_TEST(commands_go_on_without_the_partner_or_without_etcd)
{
	world_init(&world, 1, 2, 2);
	world.program.keeps_members = true;
	const struct sim_member *leader = world_settle(&world);

	run_for(PAIR_LEASE_MS);
	if (_i == 0)
		power_off(&sim->members[leader == sim->members], FOREVER_MS);
	else
		world_stop_etcd(&world, FOREVER_MS);
	for (const uint64_t until_ms = sim->now_ms + FAILOVER_MS; sim->now_ms < until_ms;
	     world_round(&world))
		ck_assert(sim_may_start(leader));
	finish();
}
END_TEST

int main(void)
{
	TCase *random = tcase_create("random"), *directed = tcase_create("directed");
	tcase_add_loop_test(random, nothing_acknowledged_is_lost, 0, 2);
	tcase_add_loop_test(directed, commits_go_on_after_any_one_failure, 0, FAILURES);
	tcase_add_loop_test(directed, commands_go_on_without_the_partner_or_without_etcd, 0, 2);
	tcase_add_test(directed, a_full_partner_is_dropped);
	tcase_add_test(directed, a_full_leader_hands_over_to_its_partner);
	tcase_add_test(directed, one_of_two_partitioned_followers_continues);
	tcase_add_loop_test(directed, a_leader_with_its_quorum_outlasts_every_fault_of_etcd, 2, 4);
	tcase_add_test(directed, without_etcd_there_is_no_election_and_no_membership_change);
	tcase_add_test(directed, an_idle_cluster_notices_that_etcd_takes_no_writes);
	tcase_add_loop_test(directed, a_pair_survives_a_reboot_without_etcd, 0, 6);
	tcase_add_loop_test(directed, a_pair_outlasts_a_slow_election_in_etcd, 2, 6);
	tcase_add_test(directed, a_member_that_goes_on_alone_takes_no_term_from_etcd);
	tcase_add_test(directed, a_dropped_member_distrusts_a_restored_etcd);
	tcase_add_test(directed, two_partitioned_members_distrust_an_emptied_etcd);
	tcase_add_test(directed, a_pairing_counts_only_once_the_partner_has_it);
	tcase_add_test(directed, a_read_from_before_the_pairing_proves_nothing);
	tcase_add_test(directed, a_paired_member_is_not_removed_behind_its_back);
	Suite *suite = suite_create("cluster/coordinator");
	suite_add_tcase(suite, directed);
	suite_add_tcase(suite, random);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
