/* The work of replication grows with the change, not with the size or the age of the store. */
#include <check.h>

#include "tests/unit/cluster/consensus/program.h"

constexpr int FEW = 10;
constexpr int MANY = 10 * SINK_INHERIT_MAX;
constexpr int INHERITED_LENGTH = 8;

static struct program program;
static struct program *const p = &program;
static struct sim *const sim = &program.sim;

static void run_for(uint64_t time_ms)
{
	for (const uint64_t until_ms = sim->now_ms + time_ms; sim->now_ms < until_ms;)
		round_of(p);
}

/* Returns the leader. */
static struct sim_member *begin(uint64_t seed, unsigned members, bool evicts)
{
	*p = (struct program){.keeps_members = true};
	sim_init(sim, seed, members, members);
	sim->calm = true;
	sim->evicts = evicts;
	return run_until_settled(p);
}

static void inherit(struct sim_member *m, unsigned count)
{
	while (count-- > 0) {
		struct source_segment segment = begin_segment(p, m);
		segment.length = INHERITED_LENGTH;
		ck_assert_int_eq(m->store.sink.ops->inherit(&m->store.sink, &segment, 1, nullptr),
				 0);
	}
}

static void write_synced(struct sim_member *m, struct source_segment *segment)
{
	put(p, m, segment, 1);
	const struct remote_length length = {.segment = segment->uuid, .length = segment->length};
	ck_assert_int_eq(m->store.sink.ops->commit(&m->store.sink, nullptr), 0);
	ck_assert_int_eq(core_want(&m->core, &length, 1, true), 0);
}

START_TEST(inherited_segments_are_sent_in_batches)
{
	inherit(begin(1, 2, true), MANY);
	(void)run_until_settled(p);
	ck_assert_uint_eq(sim->sent[MESSAGE_INHERITED], MANY / SINK_INHERIT_MAX);
	ck_assert_uint_eq(sim->sent[MESSAGE_BYTES], 0);
	sim_done(sim);
}
END_TEST

START_TEST(a_member_that_does_not_evict_gets_bytes)
{
	inherit(begin(1, 2, false), FEW);
	(void)run_until_settled(p);
	ck_assert_uint_eq(sim->sent[MESSAGE_INHERITED], 0);
	ck_assert_uint_eq(sim->sent[MESSAGE_BYTES], FEW);
	sim_done(sim);
}
END_TEST

START_TEST(an_elected_member_fetches_no_inherited_bytes)
{
	struct sim_member *old = begin(1, 2, true);

	inherit(old, FEW);
	core_transfer(&old->core, 3 - old->node);
	ck_assert_ptr_ne(run_until_settled(p), old);
	ck_assert_uint_eq(sim->sent[MESSAGE_GET_PART], FEW);
	ck_assert_uint_eq(sim->sent[MESSAGE_BYTES], 0);
	sim_done(sim);
}
END_TEST

/* With faults, collections and changes of the membership. */
START_TEST(inherited_segments_are_never_lost)
{
	struct sim_member *leader = begin((uint64_t)_i, 3, true);

	inherit(leader, FEW);
	for (unsigned i = 0; i < FEW; i++) {
		const struct source_segment *info = &leader->store.segments[i].info;
		promise(p, leader,
			&(struct promise){.segment = info->uuid,
					  .generation = info->created_ns,
					  .length = info->length});
	}
	sim->calm = p->keeps_members = false;
	run_for(60000);
	sim->calm = true;
	for (unsigned i = 0; i < sim->count; i++)
		sim->members[i].store.space = 0;
	check_promises(p, run_until_settled(p));
	sim_done(sim);
}
END_TEST

START_TEST(commits_removals_and_heartbeats_scan_only_what_has_changed)
{
	struct sim_member *leader = begin(1, 3, true);
	struct segment_sink *sink = &leader->store.sink;

	inherit(leader, MANY);
	(void)run_until_settled(p);
	struct source_segment segment = begin_segment(p, leader);
	for (unsigned i = 0; i < sim->count; i++)
		sim->members[i].store.lookups = 0;
	for (unsigned i = 0; i < FEW; i++) {
		const struct uuid garbage = leader->store.segments[i].info.uuid;
		ck_assert_int_eq(sink->ops->remove(sink, &garbage, nullptr), 0);
		write_synced(leader, &segment);
		run_for(1000);
		ck_assert_uint_eq(core_committed_length(&leader->core, &segment.uuid),
				  segment.length);
	}
	for (unsigned i = 0; i < sim->count; i++)
		ck_assert_uint_lt(sim->members[i].store.lookups, MANY / 4);
	(void)run_until_settled(p);
	sim_done(sim);
}
END_TEST

START_TEST(removed_segments_leave_the_table)
{
	struct sim_member *leader = begin(1, (unsigned)_i, false);
	struct segment_sink *sink = &leader->store.sink;

	for (unsigned i = 0; i < CORE_REMOVED_MAX + FEW; i++) {
		struct source_segment garbage = begin_segment(p, leader);
		write_synced(leader, &garbage);
		ck_assert_int_eq(sink->ops->remove(sink, &garbage.uuid, nullptr), 0);
	}
	struct source_segment segment = begin_segment(p, leader);
	write_synced(leader, &segment);
	run_for(1000);
	ck_assert_uint_eq(leader->core.segment_count, 1);
	ck_assert_uint_eq(core_committed_length(&leader->core, &segment.uuid), segment.length);
	sim_done(sim);
}
END_TEST

START_TEST(pruned_roots_cost_no_messages)
{
	struct sim_member *leader = begin(1, 2, false);
	const struct source_root root = {.seq = 100000000};

	ck_assert_int_eq(leader->store.sink.ops->root_put(&leader->store.sink, &root, nullptr), 0);
	(void)run_until_settled(p);
	ck_assert_uint_eq(sim->sent[MESSAGE_ROOTS], 1);
	sim_done(sim);
}
END_TEST

static void put_roots(struct sim_member *m, uint64_t count)
{
	for (struct source_root root = {.seq = 1}; root.seq <= count; root.seq++)
		ck_assert_int_eq(m->store.sink.ops->root_put(&m->store.sink, &root, nullptr), 0);
}

static void prune(struct sim_member *m, uint64_t keep_from)
{
	ck_assert_int_eq(m->store.sink.ops->root_prune(&m->store.sink, keep_from, nullptr), 0);
}

START_TEST(a_follower_prunes_with_its_leader)
{
	struct sim_member *leader = begin(1, 2, false);

	put_roots(leader, FEW);
	(void)run_until_settled(p);
	prune(leader, FEW - 1);
	run_for(1000);
	ck_assert_uint_eq(sim->members[2 - leader->node].store.root_count, 2);
	ck_assert_uint_eq(sim->sent[MESSAGE_PRUNE], 1);
	sim_done(sim);
}
END_TEST

START_TEST(an_elected_member_fetches_the_roots_behind_a_pruned_gap)
{
	constexpr int LAST = 3 * CORE_ROOTS_CHUNK;
	struct sim_member *old = begin(1, 2, false);
	struct source_root root;

	put_roots(old, LAST);
	prune(old, LAST - FEW);
	core_transfer(&old->core, 3 - old->node);
	struct sim_member *leader = run_until_settled(p);
	ck_assert_ptr_ne(leader, old);
	leader->store.source.ops->root(&leader->store.source, &root);
	ck_assert_uint_eq(root.seq, LAST);
	sim_done(sim);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("scale");
	TCase *tcase = tcase_create("scale");

	tcase_set_timeout(tcase, 300);
	tcase_add_test(tcase, inherited_segments_are_sent_in_batches);
	tcase_add_test(tcase, a_member_that_does_not_evict_gets_bytes);
	tcase_add_test(tcase, an_elected_member_fetches_no_inherited_bytes);
	tcase_add_loop_test(tcase, inherited_segments_are_never_lost, 0, 10);
	tcase_add_test(tcase, commits_removals_and_heartbeats_scan_only_what_has_changed);
	tcase_add_loop_test(tcase, removed_segments_leave_the_table, 1, 3);
	tcase_add_test(tcase, pruned_roots_cost_no_messages);
	tcase_add_test(tcase, a_follower_prunes_with_its_leader);
	tcase_add_test(tcase, an_elected_member_fetches_the_roots_behind_a_pruned_gap);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	const int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
