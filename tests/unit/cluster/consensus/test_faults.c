/*
 * Faults that last, in virtual time: partitions of every shape, members that stay down, full disks, slow links, and disks that
 * go back. While a majority is sound and connected, the cluster must commit.
 *
 * SIM_SEED=n runs one seed of each sweep, and SIM_SEEDS=n that many.
 */
#include <check.h>

#include "tests/lib/seeds.h"
#include "tests/lib/thorough.h"
#include "tests/unit/cluster/consensus/program.h"

constexpr int SEEDS = THOROUGH ? 60 : 20;
constexpr int ROUNDS = 300;
constexpr int FAILOVER_MS = 10000; /* after a fault in a healthy cluster */
constexpr int RECOVERY_MS =
	30000; /* after many faults, which leave timers and delayed frames behind */
constexpr int QUIET_MS = 40000; /* longer than every timer */

static struct program program;
static struct program *const p = &program;
static struct sim *const sim = &program.sim;

/* ---- Steps ----------------------------------------------------------------------------------- */

static void begin(uint64_t seed, unsigned members)
{
	*p = (struct program){.keeps_members = true};
	sim_init(sim, seed, members, members);
}

static void run_for(uint64_t time_ms)
{
	for (const uint64_t until_ms = sim->now_ms + time_ms; sim->now_ms < until_ms;)
		round_of(p);
}

/* Returns the leader, once all members know what is committed. */
static struct sim_member *begin_healthy(uint64_t seed, unsigned members)
{
	begin(seed, members);
	sim->calm = true;
	struct sim_member *leader = run_until_settled(p);
	run_for(1000);
	return leader;
}

/* The Nth member after M. */
static struct sim_member *after(const struct sim_member *m, unsigned n)
{
	return &sim->members[((unsigned)(m - sim->members) + n) % sim->count];
}

static void block(struct sim_member *from, const struct sim_member *to, uint64_t until_ms)
{
	from->blocked_until_ms[to - sim->members] = until_ms;
}

static void separate(struct sim_member *a, struct sim_member *b)
{
	block(a, b, UINT64_MAX);
	block(b, a, UINT64_MAX);
}

static void take_down(struct sim_member *m)
{
	if (m->up)
		sim_stop(m);
	m->down = true;
}

static void bring_up(struct sim_member *m)
{
	m->down = false;
	m->opens_ms = sim->now_ms;
}

static bool can_write(const struct sim_member *m)
{
	return sim_runs(m) && m->open == SIM_WRITES && m->core.phase == CORE_LEADER && !m->filled;
}

/* Appends SIZE bytes to the segment of this term, and syncs them. */
static void write_synced(struct sim_member *m, size_t size)
{
	const size_t i = (size_t)(m - sim->members);
	struct source_segment segment;

	if (p->terms[i] != m->core.state.term ||
	    !m->store.source.ops->find(&m->store.source, &p->segments[i], &segment))
		segment = begin_segment(p, m);
	p->terms[i] = m->core.state.term;
	p->segments[i] = segment.uuid;
	put(p, m, &segment, size);
	p->lengths[i] = (struct remote_length){.segment = segment.uuid, .length = segment.length};
	sync_all(p, m);
}

/* The check of liveness. Writes SIZE bytes on each new leader, and returns the first one that commits them. */
static struct sim_member *commit_within(uint64_t time_ms, size_t size)
{
	uint64_t terms[SIM_MEMBERS_MAX] = {}, lengths[SIM_MEMBERS_MAX] = {};

	for (const uint64_t until_ms = sim->now_ms + time_ms; sim->now_ms < until_ms; round_of(p)) {
		for (unsigned i = 0; i < sim->count; i++) {
			struct sim_member *m = &sim->members[i];
			struct source_segment segment = {};
			if (!can_write(m))
				continue;
			if (terms[i] != m->core.state.term) {
				terms[i] = m->core.state.term;
				write_synced(m, size);
				ck_assert(m->store.source.ops->find(&m->store.source,
								    &p->segments[i], &segment));
				lengths[i] = segment.length;
			}
			if (core_committed_length(&m->core, &p->segments[i]) >= lengths[i]) {
				see_promises(p);
				return m;
			}
		}
	}
	sim_tell(sim);
	sim_fail(sim, "a sound majority commits nothing");
	return nullptr;
}

static unsigned count_leaders(void)
{
	unsigned count = 0;

	for (unsigned i = 0; i < sim->count; i++)
		count += sim->members[i].up && sim->members[i].core.phase >= CORE_CATCH_UP;
	return count;
}

/* Ends all faults. All members must converge on all that was acknowledged. */
static void heal_and_end(void)
{
	for (unsigned i = 0; i < sim->count; i++) {
		struct sim_member *m = &sim->members[i];
		memset(m->blocked_until_ms, 0, sizeof(m->blocked_until_ms));
		m->filled = false;
		m->store.space = m->paused_until_ms = 0;
		bring_up(m);
	}
	sim->bytes_per_ms = 0;
	(void)commit_within(RECOVERY_MS, 1);
	check_promises(p, run_until_settled(p));
	sim_done(sim);
}

/* ---- Sweeps ---------------------------------------------------------------------------------- */

static void sweep(void (*run)(uint64_t seed))
{
	const struct seeds seeds = seeds_to_run(0, SEEDS);

	for (uint64_t seed = seeds.first; seed < seeds.first + seeds.count; seed++)
		run(seed);
}

/* Gives M a fault that lasts. Each direction of each of its links can fail by itself. */
static void afflict(struct sim_member *m)
{
	const uint64_t kind = sim_random(sim, 4);

	if (kind == 0)
		take_down(m);
	m->filled = kind == 1;
	for (unsigned i = 1; kind > 1 && i < sim->count; i++) {
		if (kind == 2 || sim_random(sim, 2) == 0)
			block(m, after(m, i), UINT64_MAX);
		if (kind == 2 || sim_random(sim, 2) == 0)
			block(after(m, i), m, UINT64_MAX);
	}
}

/* The faults of test_core.c, with partitions that come and go, and large writes. */
static void run_storm(uint64_t seed)
{
	size_t large = seed % 29 == 0 ? LARGE_MAX : 0;

	for (unsigned i = 0; i < ROUNDS; i++) {
		struct sim_member *m = &sim->members[sim_random(sim, sim->count)];
		if (sim_happens(sim, 20))
			block(m, after(m, 1 + (unsigned)sim_random(sim, sim->count - 1)),
			      sim->now_ms + sim_random(sim, 15000));
		if (large > 0 && can_write(m)) {
			write_synced(m, large);
			large = 0;
		}
		round_of(p);
	}
	sim->calm = true;
	for (unsigned i = 0; i < sim->count; i++) {
		struct sim_member *m = &sim->members[i];
		memset(m->blocked_until_ms, 0, sizeof(m->blocked_until_ms));
		m->store.space = 0;
	}
}

static void fail_after_a_storm(uint64_t seed)
{
	begin(seed, 3 + 2 * (unsigned)(seed % 2));
	run_storm(seed);
	struct sim_member *first = &sim->members[sim_random(sim, sim->count)];
	for (unsigned i = 0; i < sim->count / 2; i++)
		afflict(after(first, i));
	(void)commit_within(RECOVERY_MS, 1);
	heal_and_end();
}

START_TEST(a_sound_majority_recovers_from_any_state)
{
	sweep(fail_after_a_storm);
}
END_TEST

static void fail_the_leader(uint64_t seed)
{
	struct sim_member *leader = begin_healthy(seed, 3 + 2 * (unsigned)(seed % 2));

	for (unsigned i = 0; i < sim->count / 2; i++)
		afflict(after(leader, i));
	/* A fault need not cause a failover at once, so the second commit is the one that counts. */
	(void)commit_within(RECOVERY_MS, 1);
	run_for(FAILOVER_MS);
	(void)commit_within(FAILOVER_MS, 1);
	heal_and_end();
}

START_TEST(a_sound_majority_outlives_a_faulty_leader)
{
	sweep(fail_the_leader);
}
END_TEST

/* ---- Check-quorum ---------------------------------------------------------------------------- */

START_TEST(three_of_five_elect_though_the_old_leader_reaches_one_of_them)
{
	struct sim_member *old = begin_healthy((uint64_t)_i, 5);

	take_down(after(old, 4));
	separate(old, after(old, 2));
	separate(old, after(old, 3));
	ck_assert_ptr_ne(commit_within(FAILOVER_MS, 1), old);
	ck_assert_uint_eq(count_leaders(), 1);
	ck_assert_int_eq(old->core.resigned, CORE_NO_QUORUM);
	heal_and_end();
}
END_TEST

/* Of three members (0), the followers stall briefly. Of two (1), nobody could replace the leader. */
START_TEST(a_leader_stays_unless_it_blocks_progress)
{
	struct sim_member *leader = begin_healthy(1, _i == 0 ? 3 : 2);
	const uint64_t term = leader->disk.term, stall_ms = _i == 0 ? 4000 : QUIET_MS;

	for (unsigned i = 1; i < sim->count; i++)
		after(leader, i)->paused_until_ms = sim->now_ms + stall_ms;
	ck_assert_ptr_eq(commit_within(stall_ms + FAILOVER_MS, 1), leader);
	ck_assert_uint_eq(leader->disk.term, term);
	heal_and_end();
}
END_TEST

START_TEST(followers_with_full_disks_are_no_quorum)
{
	struct sim_member *old = begin_healthy(1, 5);

	after(old, 1)->filled = true;
	separate(old, after(old, 3));
	separate(old, after(old, 4));
	ck_assert_ptr_ne(commit_within(RECOVERY_MS, WRITE_MAX), old);
	heal_and_end();
}
END_TEST

/* ---- Catch-up -------------------------------------------------------------------------------- */

/* Commits SIZE bytes without the member after LEADER, which is then the first to ask for votes. */
static struct sim_member *make_laggard_stand(struct sim_member *leader, size_t size)
{
	struct sim_member *laggard = after(leader, 1);

	take_down(laggard);
	ck_assert_ptr_eq(commit_within(FAILOVER_MS, size), leader);
	take_down(leader);
	take_down(after(leader, 2));
	for (unsigned i = 0; i < sim->count; i++)
		bring_up(&sim->members[i]);
	round_of(p);
	laggard->core.election_due_ms = sim->now_ms;
	return laggard;
}

START_TEST(an_elected_member_whose_store_does_not_open_gives_way)
{
	struct sim_member *laggard = make_laggard_stand(begin_healthy(1, 3), WRITE_MAX);

	laggard->open = SIM_CLOSED;
	core_attach(&laggard->core, nullptr, false);
	laggard->opens_ms = UINT64_MAX;
	ck_assert_ptr_ne(commit_within(FAILOVER_MS, 1), laggard);
	ck_assert_int_eq(laggard->core.resigned, CORE_STALLED);
	heal_and_end();
}
END_TEST

START_TEST(an_elected_member_whose_disk_fills_gives_way_at_once)
{
	struct sim_member *laggard = make_laggard_stand(begin_healthy(1, 3), WRITE_MAX);

	while (laggard->core.phase != CORE_CATCH_UP)
		round_of(p);
	laggard->filled = true;
	run_for(CORE_ELECTION_MS);
	ck_assert_int_eq(laggard->core.resigned, CORE_CANNOT_STORE);
	ck_assert_ptr_ne(commit_within(FAILOVER_MS, 1), laggard);
	heal_and_end();
}
END_TEST

/* ---- Slow links ------------------------------------------------------------------------------ */

constexpr int SLOW_BYTES_PER_MS = 100;
constexpr int SLOW_SIZE = 3 << 20;
constexpr int SLOW_MS = 2 * SLOW_SIZE / SLOW_BYTES_PER_MS;

/* One frame takes ten seconds. */
START_TEST(a_slow_link_causes_no_election)
{
	struct sim_member *leader = begin_healthy(1, 3);
	const uint64_t term = leader->disk.term;

	sim->bytes_per_ms = SLOW_BYTES_PER_MS;
	ck_assert_ptr_eq(commit_within(SLOW_MS, SLOW_SIZE), leader);
	ck_assert_uint_eq(leader->disk.term, term);
	heal_and_end();
}
END_TEST

START_TEST(a_slow_link_does_not_end_catch_up)
{
	struct sim_member *laggard = make_laggard_stand(begin_healthy(1, 3), SLOW_SIZE);

	sim->bytes_per_ms = SLOW_BYTES_PER_MS;
	ck_assert_ptr_eq(commit_within(SLOW_MS, 1), laggard);
	ck_assert_int_eq(laggard->core.resigned, CORE_NOT_RESIGNED);
	heal_and_end();
}
END_TEST

START_TEST(a_late_event_does_not_move_the_election_timer_back)
{
	struct sim_member *follower = after(begin_healthy(1, 3), 1);
	struct core *core = &follower->core;

	ck_assert(core_follows(core, core->connection, sim->now_ms - QUIET_MS));
	ck_assert_uint_ge(core->election_due_ms, sim->now_ms + CORE_ELECTION_MS);
	heal_and_end();
}
END_TEST

/* ---- Full disks ------------------------------------------------------------------------------ */

START_TEST(a_full_member_lets_the_others_go_first)
{
	struct sim_member *old = begin_healthy((uint64_t)_i, 3), *full = after(old, 1);

	full->filled = true;
	take_down(old);
	while (count_leaders() == 0)
		round_of(p);
	ck_assert_int_lt(full->core.phase, CORE_CATCH_UP);
	heal_and_end();
}
END_TEST

START_TEST(a_full_leader_yields_only_to_a_majority_with_space)
{
	struct sim_member *leader = begin_healthy(1, 3);
	const uint64_t term = leader->disk.term;

	leader->filled = after(leader, 1)->filled = true;
	run_for(QUIET_MS);
	ck_assert_uint_eq(leader->disk.term, term);
	after(leader, 1)->filled = false;
	after(leader, 1)->store.space = 0;
	ck_assert_ptr_ne(commit_within(FAILOVER_MS, 1), leader);
	heal_and_end();
}
END_TEST

START_TEST(members_that_are_all_full_elect_a_leader)
{
	struct sim_member *old = begin_healthy(1, 3);

	take_down(old);
	after(old, 1)->filled = after(old, 2)->filled = true;
	run_for(FAILOVER_MS);
	ck_assert_uint_eq(count_leaders(), 1);
	heal_and_end();
}
END_TEST

/* ---- Committed roots and members ------------------------------------------------------------- */

START_TEST(a_root_is_visible_once_a_majority_has_it)
{
	struct sim_member *leader = begin_healthy(1, 5), *witness = after(leader, 1);

	ck_assert_ptr_eq(commit_within(FAILOVER_MS, 1), leader);
	for (unsigned i = 2; i < 5; i++)
		after(leader, i)->paused_until_ms = sim->now_ms + 1100;
	publish(p, leader);
	run_for(1000);
	ck_assert_uint_eq(witness->store.root_count, 1);
	ck_assert_uint_eq(core_visible_root(&leader->core), 0);
	ck_assert_uint_eq(core_visible_root(&witness->core), 0);
	run_for(1000);
	for (unsigned i = 0; i < 5; i++)
		ck_assert_uint_eq(core_visible_root(&sim->members[i].core), 1);
	heal_and_end();
}
END_TEST

START_TEST(a_removed_member_is_neither_elected_nor_followed)
{
	struct sim_member *leader = begin_healthy(1, 4);
	struct cluster_config config = leader->disk.config;
	struct message reply;

	if (leader->node == 4)
		config.members[2] = config.members[3];
	const uint32_t removed = leader->node == 4 ? 3 : 4;
	config.count--;
	ck_assert_int_eq(core_set_config(&leader->core, &config), 0);
	run_for(1000);
	struct core *core = &sim->members[leader->node == 1].core;
	const struct message vote = {.type = MESSAGE_VOTE,
				     .flags = MESSAGE_TRANSFER,
				     .term = core->state.term + 1,
				     .config_term = core->state.term + 1};
	core_vote(core, removed, &vote, sim->now_ms, &reply);
	ck_assert_uint_eq(reply.flags, MESSAGE_REMOVED);
	ck_assert_int_eq(core_accept_leader(core, removed, vote.term, 999, sim->now_ms), -ESTALE);
	ck_assert_int_eq(core_accept_leader(core, 5, vote.term, 999, sim->now_ms), 0);
	sim_done(sim);
}
END_TEST

/* ---- Disks that go back ---------------------------------------------------------------------- */

struct snapshot {
	struct sink_model store;
	struct member_state disk;
	struct commit_record record;
};

static void copy_store(struct sink_model *to, const struct sink_model *from)
{
	struct segment_sink *sink = &to->sink;

	sink_model_init(to);
	for (uint32_t i = 0; i < from->count; i++) {
		const struct sink_model_segment *segment = &from->segments[i];
		if (segment->info.number != 0 && segment->info.durable > 0)
			ck_assert_int_eq(sink->ops->append(sink, &segment->info, segment->data,
							   segment->info.durable, 0, nullptr),
					 0);
	}
	ck_assert_int_eq(sink->ops->commit(sink, nullptr), 0);
	for (size_t i = 0; i < from->root_count; i++)
		ck_assert_int_eq(sink->ops->root_put(sink, &from->roots[i], nullptr), 0);
}

static void take_snapshot(const struct sim_member *m, struct snapshot *ret)
{
	copy_store(&ret->store, &m->store);
	ret->disk = m->disk;
	ret->record = m->record;
}

/* Takes M down, and uses up SNAPSHOT. */
static void roll_back(struct sim_member *m, struct snapshot *snapshot)
{
	take_down(m);
	sink_model_done(&m->store);
	copy_store(&m->store, &snapshot->store);
	sink_model_done(&snapshot->store);
	m->disk = snapshot->disk;
	m->record = snapshot->record;
	p->rolled_back = true;
}

enum loss { LOSES_BYTES, LOSES_ROOT, LOSES_POINT, LOSSES };

static void acknowledge(struct sim_member *leader, enum loss loss)
{
	if (loss == LOSES_ROOT)
		publish(p, leader);
	if (loss == LOSES_POINT) {
		(void)core_want_point(&leader->core);
		p->terms[leader - sim->members] = 0; /* so that only a new segment grows */
	}
	if (loss != LOSES_ROOT)
		ck_assert_ptr_eq(commit_within(FAILOVER_MS, WRITE_MAX), leader);
	run_for(1000);
}

/* The leader (even cases) or a follower (odd ones) has the only copy, and returns after an election without it. */
START_TEST(a_member_keeps_what_a_rolled_back_majority_has_lost)
{
	struct sim_member *leader = begin_healthy(1, 3), *absent = after(leader, 2);
	struct sim_member *keeper = after(leader, (unsigned)_i % 2),
			  *back = after(leader, 1 - (unsigned)_i % 2);
	struct snapshot snapshot, kept;

	acknowledge(leader, LOSES_BYTES);
	take_snapshot(back, &snapshot);
	take_down(absent);
	acknowledge(leader, (enum loss)(_i / 2));
	take_down(keeper);
	take_snapshot(keeper, &kept);
	roll_back(back, &snapshot);
	bring_up(back);
	bring_up(absent);
	(void)commit_within(FAILOVER_MS, 1);

	bring_up(keeper);
	run_for(FAILOVER_MS);
	ck_assert(keeper->record.diverged);
	take_down(absent);
	run_for(QUIET_MS);
	ck_assert_int_eq(keeper->core.phase, CORE_FOLLOWER);
	ck_assert(sink_model_has_all(&keeper->store, &kept.store, nullptr));
	ck_assert_uint_eq(sink_model_used(&keeper->store), sink_model_used(&kept.store));
	sink_model_done(&kept.store);
	sim_done(sim);
}
END_TEST

START_TEST(a_leader_notices_and_refills_a_rolled_back_follower)
{
	struct sim_member *leader = begin_healthy(1, 3), *back = after(leader, 1);
	struct snapshot snapshot;

	take_snapshot(back, &snapshot);
	acknowledge(leader, _i == 0 ? LOSES_BYTES : LOSES_POINT);
	roll_back(back, &snapshot);
	bring_up(back);
	run_for(FAILOVER_MS);
	ck_assert_uint_eq(leader->core.gone_back, back->node);
	heal_and_end();
}
END_TEST

/* ---- The lease of commands. sim_check_lease() excludes an overlap in all tests --------------- */

static struct sim_member *begin_leased(uint64_t seed, unsigned members)
{
	begin(seed, members);
	sim->calm = true;
	struct sim_member *leader = run_until_settled(p);
	run_for(FAILOVER_MS);
	ck_assert(sim_may_start(leader));
	return leader;
}

static void keeps_lease_for(const struct sim_member *m, uint64_t time_ms)
{
	for (const uint64_t until_ms = sim->now_ms + time_ms; sim->now_ms < until_ms; round_of(p))
		ck_assert(sim_may_start(m));
}

START_TEST(a_slow_link_and_a_lost_follower_cost_no_lease)
{
	struct sim_member *leader = begin_leased(1, 2 + (unsigned)_i % 2);

	take_down(after(leader, 1));
	sim->bytes_per_ms = SLOW_BYTES_PER_MS;
	write_synced(leader, SLOW_SIZE);
	keeps_lease_for(leader, SLOW_MS);
	heal_and_end();
}
END_TEST

START_TEST(a_failover_delays_commands_by_the_margin)
{
	struct sim_member *old = begin_leased((uint64_t)_i, 3);

	separate(old, after(old, 1));
	separate(old, after(old, 2));
	const struct sim_member *next = commit_within(FAILOVER_MS, 1);
	run_for(PROMISE_MARGIN_MS);
	ck_assert(sim_may_start(next));
	heal_and_end();
}
END_TEST

/* As after a restart with a shorter election timeout. */
START_TEST(commands_wait_for_a_promise_that_outlasts_the_election)
{
	struct sim_member *old = begin_leased(1, 3);
	const uint64_t promised_ms = sim->now_ms + 3 * FAILOVER_MS;

	promise_assume(&after(old, 1)->core, promised_ms - sim->now_ms);
	separate(old, after(old, 1));
	separate(old, after(old, 2));
	const struct sim_member *next = commit_within(FAILOVER_MS, 1);
	for (; sim->now_ms < promised_ms; round_of(p))
		ck_assert(!sim_may_start(next));
	run_for(FAILOVER_MS);
	ck_assert(sim_may_start(next));
	heal_and_end();
}
END_TEST

START_TEST(a_transfer_delays_no_command)
{
	struct sim_member *old = begin_leased(1, 3);
	const struct sim_member *next = after(old, 1);

	old->successor = next->node;
	while (!can_write(next))
		round_of(p);
	keeps_lease_for(next, FAILOVER_MS);
	heal_and_end();
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("faults");
	tcase_add_loop_test(tcase, three_of_five_elect_though_the_old_leader_reaches_one_of_them, 0,
			    10);
	tcase_add_loop_test(tcase, a_leader_stays_unless_it_blocks_progress, 0, 2);
	tcase_add_test(tcase, followers_with_full_disks_are_no_quorum);
	tcase_add_test(tcase, an_elected_member_whose_store_does_not_open_gives_way);
	tcase_add_test(tcase, an_elected_member_whose_disk_fills_gives_way_at_once);
	tcase_add_test(tcase, a_slow_link_causes_no_election);
	tcase_add_test(tcase, a_slow_link_does_not_end_catch_up);
	tcase_add_test(tcase, a_late_event_does_not_move_the_election_timer_back);
	tcase_add_loop_test(tcase, a_full_member_lets_the_others_go_first, 0, 10);
	tcase_add_test(tcase, a_full_leader_yields_only_to_a_majority_with_space);
	tcase_add_test(tcase, members_that_are_all_full_elect_a_leader);
	tcase_add_test(tcase, a_root_is_visible_once_a_majority_has_it);
	tcase_add_test(tcase, a_removed_member_is_neither_elected_nor_followed);
	tcase_add_loop_test(tcase, a_member_keeps_what_a_rolled_back_majority_has_lost, 0,
			    2 * LOSSES);
	tcase_add_loop_test(tcase, a_leader_notices_and_refills_a_rolled_back_follower, 0, 2);
	tcase_add_loop_test(tcase, a_slow_link_and_a_lost_follower_cost_no_lease, 0, 2);
	tcase_add_loop_test(tcase, a_failover_delays_commands_by_the_margin, 0, 3);
	tcase_add_test(tcase, commands_wait_for_a_promise_that_outlasts_the_election);
	tcase_add_test(tcase, a_transfer_delays_no_command);
	TCase *sweeps = tcase_create("sweeps");
	tcase_add_test(sweeps, a_sound_majority_recovers_from_any_state);
	tcase_add_test(sweeps, a_sound_majority_outlives_a_faulty_leader);
	Suite *suite = suite_create("cluster/faults");
	suite_add_tcase(suite, tcase);
	suite_add_tcase(suite, sweeps);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
