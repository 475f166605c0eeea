/*
 * The consensus protocol in virtual time. A client writes on the current leader and records acknowledgements. Whatever
 * fails, every later leader has that data and no removed segment, each follower keeps a whole state, and all converge.
 *
 * SIM_SEED=n runs one seed, and SIM_SEEDS=n that many.
 */
#include <check.h>

#include "tests/lib/seeds.h"
#include "tests/lib/thorough.h"
#include "tests/unit/cluster/consensus/program.h"

constexpr int SEEDS = THOROUGH ? 2000 : 60;
constexpr int ROUNDS = 800;

static void run_seed(struct program *p, uint64_t seed, unsigned members)
{
	struct reterr err;
	struct sim_member *leader = nullptr;

	*p = (struct program){};
	sim_init(&p->sim, seed, 5, members);
	for (unsigned i = 0; i < ROUNDS; i++)
		round_of(p);
	p->sim.calm = true;
	for (unsigned i = 0; i < p->sim.count; i++)
		p->sim.members[i].store.space = 0;
	for (unsigned i = 0; i < ROUNDS_TO_SETTLE && !leader; i++) {
		round_of(p);
		leader = settled(p);
	}
	if (!leader)
		sim_tell(&p->sim);
	if (!leader)
		sim_fail(&p->sim, "the members do not come to the same");
	check_promises(p, leader);
	for (unsigned i = 0; i < p->sim.count; i++)
		if (is_member(&p->sim.members[i], leader) &&
		    !sink_model_agree(&leader->store, &p->sim.members[i].store, &err))
			sim_fail(&p->sim, err.text);
	sim_done(&p->sim);
}

START_TEST(nothing_acknowledged_is_lost)
{
	static struct program program;
	const struct seeds seeds = seeds_to_run(0, SEEDS);
	uint64_t kept = 0, writers = 0, changes = 0;

	for (uint64_t seed = seeds.first; seed < seeds.first + seeds.count; seed++) {
		run_seed(&program, seed, 1 + 2 * (unsigned)(seed % 3));
		kept += program.kept;
		writers += program.writers;
		changes += program.changes;
	}
	if (getenv("SIM_TELL"))
		(void)fprintf(stderr, "%llu promises kept, %llu leaders, %llu changes\n",
			      (unsigned long long)kept, (unsigned long long)writers,
			      (unsigned long long)changes);
	if (!seeds.selected)
		ck_assert_uint_gt(kept, seeds.count);
}
END_TEST

/* Voters elect the transfer target although they have just heard the leader. */
START_TEST(a_successor_leads_before_any_timeout)
{
	static struct program p;

	for (uint64_t seed = 0; seed < 100; seed++) {
		const unsigned members = 2 + (unsigned)(seed % 4);
		p = (struct program){};
		sim_init(&p.sim, seed, members, members);
		p.sim.calm = true;
		struct sim_member *leader = run_until_settled(&p);
		struct sim_member *target = &p.sim.members[leader->node % members];
		const uint64_t began_ms = p.sim.now_ms, term = leader->disk.term;
		core_transfer(&leader->core, target->node);
		while (target->core.phase != CORE_LEADER &&
		       p.sim.now_ms < began_ms + CORE_ELECTION_MS)
			round_of(&p);
		ck_assert_int_eq(target->core.phase, CORE_LEADER);
		ck_assert_uint_eq(target->disk.term, term + 1);
		ck_assert_ptr_eq(run_until_settled(&p), target);
		sim_done(&p.sim);
	}
}
END_TEST

/* Replaces the only segment of M, if there is one, by one of WRITE_MAX bytes. */
static void rewrite(struct program *p, struct sim_member *m)
{
	struct source_segment old = {}, new = begin_segment(p, m);

	(void)m->store.source.ops->next(&m->store.source, 0, &old);
	put(p, m, &new, WRITE_MAX);
	ck_assert_int_eq(m->store.sink.ops->commit(&m->store.sink, nullptr), 0);
	ck_assert_int_eq(m->store.sink.ops->remove(&m->store.sink, &old.uuid, nullptr), 0);
}

START_TEST(a_full_follower_drops_its_point_only_once_a_newer_one_is_committed)
{
	static struct program p;

	sim_init(&p.sim, 1, 3, 3);
	p.sim.calm = true;
	struct sim_member *leader = run_until_settled(&p);
	struct sim_member *full = &p.sim.members[leader->node % 3];
	struct sim_member *other = &p.sim.members[full->node % 3];
	rewrite(&p, leader);
	(void)run_until_settled(&p);
	full->store.space = WRITE_MAX;
	other->paused_until_ms = UINT64_MAX;
	rewrite(&p, leader);
	for (unsigned i = 0; i < 100; i++)
		round_of(&p);
	ck_assert(full->core.full && !full->core.synced);
	ck_assert_uint_eq(full->store.removals, 0);
	other->paused_until_ms = 0;
	(void)run_until_settled(&p);
	ck_assert(!full->core.full && full->core.synced);
	sim_done(&p.sim);
}
END_TEST

/* Every segment is removed before a round can end, so only the pin lets the followers advance. */
START_TEST(followers_advance_under_constant_collection)
{
	static struct program p;

	sim_init(&p.sim, 1, 3, 3);
	p.sim.calm = true;
	struct sim_member *leader = run_until_settled(&p);
	for (unsigned i = 0; i < 200; i++) {
		rewrite(&p, leader);
		core_scan(&leader->core);
		round_of(&p);
	}
	for (unsigned i = 0; i < 3; i++) {
		ck_assert_uint_gt(core_point(&p.sim.members[i].core), 10);
		ck_assert_uint_lt(sink_model_used(&p.sim.members[i].store) / WRITE_MAX, 20);
	}
	sim_done(&p.sim);
}
END_TEST

/* Counts the BYTES messages that the leader sends to NODE now, and returns the last one's size. */
static unsigned count_sent(struct core *core, uint32_t node, uint64_t now_ms, size_t *ret_size)
{
	struct core_step step;
	unsigned count = 0;

	do {
		core_next(core, node, now_ms, &step);
		count += step.action == CORE_BYTES;
		if (step.action == CORE_BYTES)
			*ret_size = step.size;
	} while (step.action != CORE_WAIT);
	return count;
}

static void want_byte(struct program *p, struct sim_member *m, struct source_segment *segment)
{
	put(p, m, segment, 1);
	const struct remote_length length = {.segment = segment->uuid, .length = segment->length};
	ck_assert_int_eq(core_want(&m->core, &length, 1, false), 0);
	m->core.changed = false; /* prevent a scan from finding it */
}

START_TEST(urgent_bytes_are_batched_until_a_reply_or_a_timeout)
{
	static struct program p;
	size_t size = 0;

	sim_init(&p.sim, 1, 2, 2);
	p.sim.calm = true;
	struct sim_member *m = run_until_settled(&p);
	const uint32_t node = 3 - m->node;
	for (unsigned i = 0; i < 10; i++)
		round_of(&p);
	struct source_segment segment = begin_segment(&p, m);
	const uint64_t now_ms = p.sim.now_ms;
	struct peer *peer = core_peer(&m->core, node);
	core_handle_ack(&m->core, peer, peer->barrier);
	for (unsigned i = 0; i < CORE_BARRIERS_AHEAD; i++) {
		want_byte(&p, m, &segment);
		ck_assert_uint_eq(count_sent(&m->core, node, now_ms, &size), 1);
	}

	want_byte(&p, m, &segment);
	want_byte(&p, m, &segment);
	ck_assert_uint_eq(count_sent(&m->core, node, now_ms, &size), 0);
	core_handle_ack(&m->core, peer, peer->acked + 1);
	ck_assert(core_has_work(&m->core, node));
	ck_assert_uint_eq(count_sent(&m->core, node, now_ms, &size), 1);
	ck_assert_uint_eq(size, 2);

	want_byte(&p, m, &segment);
	ck_assert_uint_eq(count_sent(&m->core, node, now_ms + CORE_BATCH_MS - 1, &size), 0);
	ck_assert_uint_eq(count_sent(&m->core, node, now_ms + CORE_BATCH_MS, &size), 1);
	sim_done(&p.sim);
}
END_TEST

/* The new bytes are acknowledged before the next point has begun (0), or has arrived (1). */
START_TEST(a_new_generation_is_committed_only_with_the_next_point)
{
	static struct program p;
	struct core_step step;

	p = (struct program){};
	sim_init(&p.sim, 1, 2, 2);
	p.sim.calm = true;
	struct sim_member *m = run_until_settled(&p);
	struct peer *peer = core_peer(&m->core, 3 - m->node);
	write_more(&p, m);
	sync_all(&p, m);
	for (unsigned i = 0; i < 10; i++)
		round_of(&p);
	core_scan(&m->core);
	recopy(&p, m);
	if (_i == 1)
		core_scan(&m->core);
	core_next(&m->core, peer->node, p.sim.now_ms, &step);
	ck_assert_int_eq(step.action, CORE_BYTES);
	const struct uuid uuid = step.message.segment.uuid;
	core_handle_ack(&m->core, peer, peer->barrier);
	ck_assert_uint_eq(core_committed_length(&m->core, &uuid), 0);

	core_scan(&m->core);
	core_next(&m->core, peer->node, p.sim.now_ms, &step);
	ck_assert_int_eq(step.message.type, MESSAGE_IN_SYNC);
	core_handle_ack(&m->core, peer, peer->barrier);
	ck_assert_uint_gt(core_committed_length(&m->core, &uuid), 0);
	sim_done(&p.sim);
}
END_TEST

/* Counts the chunks, up to three, that member 2 is sent at once after SYNCS fsyncs. */
static unsigned count_filled(struct sim_member *m, uint64_t now_ms, unsigned syncs)
{
	struct core_step step;
	unsigned count = 0;

	for (unsigned i = 0; i < syncs; i++)
		ck_assert_int_eq(core_want(&m->core, nullptr, 0, true), 0);
	do {
		core_next(&m->core, 2, now_ms, &step);
		count += step.action == CORE_BYTES;
	} while (step.action != CORE_WAIT && count < 3);
	return count;
}

START_TEST(a_member_that_fills_yields_to_programs_that_sync)
{
	static const uint8_t piece[CORE_CHUNK_BACKGROUND];
	static struct program p;
	struct core_step step;

	sim_init(&p.sim, 1, 1, 1);
	p.sim.calm = true;
	struct sim_member *m = run_until_settled(&p);
	struct source_segment old = begin_segment(&p, m);
	for (unsigned i = 0; i < 8; i++)
		ck_assert_int_eq(m->store.sink.ops->append(&m->store.sink, &old, piece,
							   sizeof(piece), i * sizeof(piece),
							   nullptr),
				 0);
	struct cluster_config config = m->core.state.config;
	config.members[config.count++] =
		(struct member){.node = ++config.node_last, .address = "x"};
	ck_assert_int_eq(core_set_config(&m->core, &config), 0);
	const uint64_t now_ms = p.sim.now_ms;
	core_connected(&m->core, 2, MESSAGE_VERSION, now_ms);
	core_next(&m->core, 2, now_ms, &step);
	const struct message have = {.type = MESSAGE_INVENTORY, .term = m->core.state.term};
	ck_assert_int_eq(core_handle_reply(&m->core, 2, &have, now_ms), 0);

	ck_assert_uint_eq(count_filled(m, now_ms, 0), 3);
	ck_assert_uint_eq(count_filled(m, now_ms, 2), 1);
	ck_assert_uint_eq(count_filled(m, now_ms + 1, 0), 0);
	ck_assert_uint_eq(count_filled(m, now_ms + 2, 1000), 1);
	ck_assert_uint_eq(count_filled(m, now_ms + 1 + CORE_THROTTLE_MAX_MS, 0), 0);
	ck_assert_uint_eq(count_filled(m, now_ms + 2 + CORE_THROTTLE_MAX_MS, 0), 3);
	sim_done(&p.sim);
}
END_TEST

START_TEST(the_format_rises_only_while_every_member_is_connected_by_this_version)
{
	static struct program p;

	sim_init(&p.sim, 1, 1, 1);
	p.sim.calm = true;
	struct core *core = &run_until_settled(&p)->core;
	struct cluster_config config = core->state.config;
	config.members[config.count++] =
		(struct member){.node = ++config.node_last, .address = "x"};
	ck_assert_int_eq(core_set_config(core, &config), 0);
	ck_assert(!core_all_are_upgraded(core));
	core_connected(core, 2, MESSAGE_VERSION_PREVIOUS, p.sim.now_ms);
	ck_assert(!core_all_are_upgraded(core));
	core_connected(core, 2, MESSAGE_VERSION, p.sim.now_ms);
	ck_assert(core_all_are_upgraded(core));
	core_disconnected(core, 2); /* it may come back with the previous version */
	ck_assert(!core_all_are_upgraded(core));
	config = core->state.config;
	config.count--;
	ck_assert_int_eq(core_set_config(core, &config), 0);
	ck_assert(core_all_are_upgraded(core));
	sim_done(&p.sim);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("core");
	tcase_add_loop_test(tcase, a_new_generation_is_committed_only_with_the_next_point, 0, 2);
	tcase_add_test(tcase, nothing_acknowledged_is_lost);
	tcase_add_test(tcase, a_successor_leads_before_any_timeout);
	tcase_add_test(tcase, a_full_follower_drops_its_point_only_once_a_newer_one_is_committed);
	tcase_add_test(tcase, followers_advance_under_constant_collection);
	tcase_add_test(tcase, urgent_bytes_are_batched_until_a_reply_or_a_timeout);
	tcase_add_test(tcase, a_member_that_fills_yields_to_programs_that_sync);
	tcase_add_test(tcase,
		       the_format_rises_only_while_every_member_is_connected_by_this_version);
	Suite *suite = suite_create("cluster/core");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
