/*
 * Read leases in the simulator: whatever fails, a member with a lease has every acknowledged change
 * (check_fresh() in program.h), and a member that fails pauses the changes only briefly.
 */
#include <check.h>

#include "tests/lib/seeds.h"
#include "tests/lib/thorough.h"
#include "tests/unit/cluster/consensus/program.h"

constexpr int SEEDS = THOROUGH ? 800 : 40;
constexpr int ROUNDS = 1200;
constexpr int SPELL_ROUNDS = 50;
constexpr int SLACK_MS = 100;

static struct program p;

static bool has_lease(struct sim_member *m)
{
	return read_lease_end(&m->core) > p.sim.now_ms;
}

static void run_for(uint64_t time_ms)
{
	for (const uint64_t until_ms = p.sim.now_ms + time_ms; p.sim.now_ms < until_ms;)
		round_of(&p);
}

/* Returns the leader of a calm cluster in which every member has a lease. */
static struct sim_member *begin(uint64_t seed, unsigned members)
{
	p = (struct program){};
	sim_init(&p.sim, seed, members, members);
	p.sim.calm = p.sim.shared = true;
	struct sim_member *leader = run_until_settled(&p);
	run_for(2 * (uint64_t)CORE_ELECTION_MS);
	for (unsigned i = 0; i < members; i++)
		ck_assert(has_lease(&p.sim.members[i]));
	return leader;
}

static struct sim_member *after(const struct sim_member *m)
{
	return &p.sim.members[m->node % p.sim.count];
}

/* Makes a change on LEADER, and returns how long it took. Meanwhile STUCK, if given, flushes nothing. */
static uint64_t change(struct sim_member *leader, const struct sim_member *stuck)
{
	const uint64_t began_ms = p.sim.now_ms, answered = p.answered;

	p.segments[leader - p.sim.members] = (struct uuid){{}};
	write_more(&p, leader);
	sync_all(&p, leader);
	p.sim.stuck = stuck;
	while (p.answered == answered) {
		ck_assert_uint_lt(p.sim.now_ms, began_ms + 60000);
		round_of(&p);
	}
	return p.sim.now_ms - began_ms;
}

static void cut_off(struct sim_member *m, uint64_t until_ms)
{
	for (unsigned i = 0; i < p.sim.count; i++)
		m->blocked_until_ms[i] = p.sim.members[i].blocked_until_ms[m - p.sim.members] =
			until_ms;
}

static struct sim_member *await_successor(const struct sim_member *old)
{
	for (unsigned i = 0; i < ROUNDS_TO_SETTLE; i++, round_of(&p))
		for (struct sim_member *m = p.sim.members; m < p.sim.members + p.sim.count; m++)
			if (m != old && m->open == SIM_WRITES)
				return m;
	ck_abort_msg("no successor");
}

/* Under constant faults few leases would begin, so calm spells alternate with them. */
START_TEST(no_read_is_stale)
{
	const struct seeds seeds = seeds_to_run(0, SEEDS);
	uint64_t answered = 0, reads = 0;

	for (uint64_t seed = seeds.first; seed < seeds.first + seeds.count; seed++) {
		p = (struct program){};
		sim_init(&p.sim, seed, 5, 2 + (unsigned)(seed % 4));
		p.sim.shared = true;
		for (unsigned i = 0; i < ROUNDS; i++) {
			p.sim.calm = i / SPELL_ROUNDS % 3 != 0;
			round_of(&p);
			for (unsigned j = 0; j < p.sim.count && p.sim.calm && i % 2 == 0; j++)
				run_program(&p, &p.sim.members[j]);
		}
		answered += p.answered;
		reads += p.reads;
		sim_done(&p.sim);
	}
	if (!seeds.selected) {
		ck_assert_uint_gt(answered, 10 * seeds.count);
		ck_assert_uint_gt(reads, 100 * seeds.count);
	}
}
END_TEST

/* The frozen member is a follower for even seeds, and the leader for odd ones. */
START_TEST(a_member_is_silent_after_ten_seconds)
{
	struct sim_member *leader = begin((uint64_t)_i, 3),
			  *frozen = _i % 2 ? leader : after(leader);
	const uint64_t began_ms = p.sim.now_ms;

	frozen->paused_until_ms = UINT64_MAX;
	if (frozen == leader)
		leader = await_successor(frozen);
	run_for(began_ms + SILENCE_MS - CORE_ELECTION_MS - p.sim.now_ms);
	ck_assert(!read_lease_is_silent(&leader->core, frozen->node));
	run_for(CORE_ELECTION_MS + SLACK_MS);
	for (uint32_t node = 1; node <= 4; node++)
		ck_assert(read_lease_is_silent(&leader->core, node) ==
			  (node == frozen->node || node == 4));
	sim_done(&p.sim);
}
END_TEST

START_TEST(after_an_outage_a_member_has_time_to_reconnect)
{
	struct sim_member *late = begin((uint64_t)_i, 3);

	for (unsigned i = 0; i < 2; i++)
		cut_off(&p.sim.members[i], p.sim.now_ms + 2 * (uint64_t)SILENCE_MS);
	cut_off(late, UINT64_MAX);
	struct sim_member *leader = await_successor(late);
	ck_assert(!read_lease_is_silent(&leader->core, late->node));
	run_for(RECONNECT_MS);
	ck_assert(read_lease_is_silent(&leader->core, late->node));
	sim_done(&p.sim);
}
END_TEST

START_TEST(a_frozen_follower_pauses_the_changes_once)
{
	struct sim_member *leader = begin((uint64_t)_i, 3), *frozen = after(leader);

	ck_assert_uint_lt(change(leader, nullptr), SLACK_MS);
	frozen->paused_until_ms = UINT64_MAX;
	ck_assert_uint_le(change(leader, nullptr), READ_LEASE_MS + SLACK_MS);
	ck_assert_uint_lt(change(leader, nullptr), SLACK_MS);
	ck_assert_uint_ge(core_peer(&leader->core, frozen->node)->delay_ms, READ_LEASE_DELAY_MS);
	ck_assert_uint_eq(core_peer(&leader->core, after(frozen)->node)->delay_ms, 0);
	frozen->paused_until_ms = 0;
	run_for(READ_LEASE_MS);
	ck_assert(has_lease(frozen));
	sim_done(&p.sim);
}
END_TEST

/* It still answers heartbeats, and asks for leases. */
START_TEST(a_follower_with_a_hung_disk_drops_out_until_it_catches_up)
{
	struct sim_member *leader = begin((uint64_t)_i, 3), *slow = after(leader);

	ck_assert_uint_le(change(leader, slow), READ_LEASE_LAG_MS + READ_LEASE_MS + SLACK_MS);
	for (unsigned i = 0; i < 50; i++) {
		ck_assert_uint_lt(change(leader, slow), SLACK_MS);
		ck_assert(!has_lease(slow));
		run_for(SLACK_MS);
	}
	p.sim.stuck = nullptr;
	run_for(READ_LEASE_MS);
	ck_assert(has_lease(slow));
	sim_done(&p.sim);
}
END_TEST

START_TEST(a_first_lease_waits_for_the_flush)
{
	struct sim_member *leader = begin((uint64_t)_i, 3), *slow = after(leader);

	slow->paused_until_ms = UINT64_MAX;
	(void)change(leader, slow);
	core_peer(&leader->core, slow->node)->lease = (struct peer_lease){}; /* no lag is known */
	slow->paused_until_ms = 0;
	run_for(READ_LEASE_MS / 2);
	ck_assert(core_peer(&leader->core, slow->node)->lease.enlisted && !has_lease(slow));
	sim_done(&p.sim);
}
END_TEST

/* No change waits while the lease ends, so the follower is never seen to lag. */
START_TEST(a_lease_that_has_ended_is_not_renewed)
{
	struct sim_member *leader = begin((uint64_t)_i, 3), *slow = after(leader);

	slow->paused_until_ms = UINT64_MAX;
	run_for(READ_LEASE_MS + SLACK_MS);
	ck_assert_uint_lt(change(leader, slow), SLACK_MS);
	slow->paused_until_ms = 0;
	run_for(READ_LEASE_MS / 2);
	ck_assert(!has_lease(slow));
	sim_done(&p.sim);
}
END_TEST

/* The leader sends a frozen follower only part of a large write. */
START_TEST(a_follower_that_was_not_sent_everything_is_not_enlisted)
{
	struct sim_member *leader = begin(1, 3), *slow = after(leader);
	struct peer *peer = core_peer(&leader->core, slow->node);
	struct source_segment segment = begin_segment(&p, leader);

	slow->paused_until_ms = UINT64_MAX;
	put(&p, leader, &segment, LARGE_MAX);
	p.lengths[leader - p.sim.members] = (struct remote_length){segment.uuid, segment.length};
	sync_all(&p, leader);
	run_for(READ_LEASE_MS + SLACK_MS);
	ck_assert(p.answered == 1 && peer->phase == PEER_REPLICATING);
	peer->lease = (struct peer_lease){}; /* no lag is known */
	read_lease_take_request(&leader->core, slow->node, &(struct message){});
	ck_assert(!peer->lease.enlisted);
	sim_done(&p.sim);
}
END_TEST

START_TEST(leases_outlast_constant_collection)
{
	struct sim_member *leader = begin((uint64_t)_i, 3);

	for (unsigned i = 0; i < 100; i++) {
		replace(&p, leader);
		(void)change(leader, nullptr);
		ck_assert(has_lease(after(leader)) && has_lease(after(after(leader))));
	}
	sim_done(&p.sim);
}
END_TEST

/* The old leader and one follower go on exchanging heartbeats, apart from the majority. */
START_TEST(a_minority_stops_reading_before_the_majority_writes)
{
	struct sim_member *old = begin((uint64_t)_i, 5), *with = after(old);
	const uint64_t began_ms = p.sim.now_ms;

	cut_off(old, UINT64_MAX);
	cut_off(with, UINT64_MAX);
	old->blocked_until_ms[with - p.sim.members] = 0;
	with->blocked_until_ms[old - p.sim.members] = 0;
	(void)change(await_successor(old), nullptr);
	ck_assert(!has_lease(old) && !has_lease(with));
	ck_assert_uint_lt(p.sim.now_ms, began_ms + 10 * (uint64_t)CORE_ELECTION_MS);
	sim_done(&p.sim);
}
END_TEST

/* A member that restarts has forgotten its leader, and votes while that leader's lease still runs. */
START_TEST(a_successor_outlasts_the_leases_of_its_predecessor)
{
	struct sim_member *old = begin((uint64_t)_i, 3), *voter = after(old), *next = after(voter);

	old->blocked_until_ms[next - p.sim.members] = UINT64_MAX;
	next->blocked_until_ms[old - p.sim.members] = UINT64_MAX;
	run_for(2 * (uint64_t)CORE_ELECTION_MS);
	cut_off(old, UINT64_MAX);
	sim_stop(voter);
	sim_start(voter);
	(void)change(await_successor(old), nullptr);
	ck_assert(!has_lease(old));
	sim_done(&p.sim);
}
END_TEST

/* The successor leads at once, while a follower that has missed the transfer still has its lease. */
START_TEST(a_successor_outlasts_the_leases_of_a_transfer)
{
	struct sim_member *old = begin((uint64_t)_i, 3);

	cut_off(after(after(old)), UINT64_MAX);
	core_transfer(&old->core, after(old)->node);
	ck_assert_uint_le(change(await_successor(old), nullptr), READ_LEASE_MS + SLACK_MS);
	sim_done(&p.sim);
}
END_TEST

START_TEST(a_removed_member_is_not_stale)
{
	struct sim_member *leader = begin((uint64_t)_i, 3);
	struct cluster_config config = leader->core.state.config;

	if (config.members[2].node == leader->node)
		config.members[1] = config.members[2];
	config.count--;
	ck_assert_int_eq(core_set_config(&leader->core, &config), 0);
	ck_assert_uint_le(change(leader, nullptr), READ_LEASE_MS + SLACK_MS);
	sim_done(&p.sim);
}
END_TEST

START_TEST(without_the_setting_nobody_asks_for_a_lease)
{
	p = (struct program){};
	sim_init(&p.sim, 1, 3, 3);
	p.sim.calm = true;
	(void)run_until_settled(&p);
	run_for(READ_LEASE_MS);
	ck_assert_uint_eq(p.sim.sent[MESSAGE_ASK_LEASE] + p.sim.sent[MESSAGE_LEASE], 0);
	sim_done(&p.sim);
}
END_TEST

START_TEST(a_grant_that_was_never_requested_is_refused)
{
	struct core *core = &after(begin(1, 3))->core;
	const uint64_t now_ms = core->now_ms;
	const struct message grants[] = {{.from = now_ms + 1, .to = now_ms + 2},
					 {.from = now_ms, .to = now_ms + READ_LEASE_MS + 1},
					 {.from = now_ms, .to = now_ms - 1}};

	for (size_t i = 0; i < ARRAY_SIZE(grants); i++)
		ck_assert_int_eq(read_lease_take_grant(core, &grants[i]), -EBADMSG);
	sim_done(&p.sim);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("scenarios"), *seeded = tcase_create("random");
	tcase_set_timeout(seeded, 600);
	tcase_set_timeout(tcase, 600);
	tcase_add_loop_test(tcase, a_frozen_follower_pauses_the_changes_once, 0, 5);
	tcase_add_loop_test(tcase, a_member_is_silent_after_ten_seconds, 0, 6);
	tcase_add_loop_test(tcase, after_an_outage_a_member_has_time_to_reconnect, 0, 3);
	tcase_add_loop_test(tcase, a_follower_with_a_hung_disk_drops_out_until_it_catches_up, 0, 5);
	tcase_add_loop_test(tcase, a_first_lease_waits_for_the_flush, 0, 5);
	tcase_add_loop_test(tcase, a_lease_that_has_ended_is_not_renewed, 0, 5);
	tcase_add_test(tcase, a_follower_that_was_not_sent_everything_is_not_enlisted);
	tcase_add_loop_test(tcase, leases_outlast_constant_collection, 0, 5);
	tcase_add_loop_test(tcase, a_minority_stops_reading_before_the_majority_writes, 0, 10);
	tcase_add_loop_test(tcase, a_successor_outlasts_the_leases_of_its_predecessor, 0, 10);
	tcase_add_loop_test(tcase, a_successor_outlasts_the_leases_of_a_transfer, 0, 5);
	tcase_add_loop_test(tcase, a_removed_member_is_not_stale, 0, 5);
	tcase_add_test(tcase, without_the_setting_nobody_asks_for_a_lease);
	tcase_add_test(tcase, a_grant_that_was_never_requested_is_refused);
	tcase_add_test(seeded, no_read_is_stale);
	Suite *suite = suite_create("cluster/read_lease");
	suite_add_tcase(suite, tcase);
	suite_add_tcase(suite, seeded);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
