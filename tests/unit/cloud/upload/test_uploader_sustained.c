/* A store that retires segments in every round, for longer than the retention: nothing grows for ever. */
#include "tests/unit/cloud/upload/aging_world.h"

static void start(uint64_t keep_rounds)
{
	world.keep_ms = keep_rounds * INTERVAL_MS;
	world_start();
}

/* In each round, SEGMENTS new ones replace those of the last. */
static void run_rounds(unsigned rounds, uint32_t segments)
{
	for (unsigned i = 0; i < rounds; i++) {
		world_change(segments, world.last - world.retired);
		world_settle();
		now_ms += INTERVAL_MS;
	}
}

/* ---- Cases ---- */

/* The newest full list never gets as old as the retention, nor, in the second case, does a session. */
START_TEST(old_manifests_are_pruned_under_load)
{
	constexpr int KEEP = 400;
	constexpr int STRIDE = 100;

	start(KEEP);
	for (unsigned rounds = STRIDE; rounds <= 3 * KEEP; rounds += STRIDE) {
		struct manifest_chain chain;
		uint64_t oldest = 1;

		run_rounds(STRIDE, 1);
		ck_assert_uint_lt(world.manifests, 2 * KEEP);
		/* The state at the start of the retention is still readable. */
		while (world.put_ms[oldest + 1] + KEEP * INTERVAL_MS < now_ms && rounds > KEEP)
			oldest++;
		ck_assert_int_eq(manifest_chain_read_at(world.remote, oldest, nullptr, &chain), 0);
		manifest_chain_done(&chain);
		if (_i == 1) {
			writer_kill(&world.writer);
			start(KEEP);
		}
	}
}
END_TEST

START_TEST(a_round_does_not_look_up_the_history)
{
	start(1000);
	run_rounds(200, 1);
	world.lookups = 0;
	run_rounds(1, 1);
	ck_assert_uint_lt(world.lookups, 20);
}
END_TEST

/* Without a full list, neither deleted segments nor old manifests are ever dropped. */
START_TEST(a_history_beyond_one_manifest_still_gets_full_lists)
{
	constexpr int HISTORY = MANIFEST_SEGMENTS_MAX + 100;
	struct manifest_chain chain;

	start(100000);
	run_rounds(10, 1);
	struct upload_plan *plan = world.writer.plan;
	const uint64_t before = plan->chain.n;
	for (uint32_t i = 0; i < 2 * HISTORY; i++) {
		struct uuid uuid = {{[15] = 1}};
		struct upload_segment *s;
		memcpy(uuid.bytes + 2 * sizeof(i), &i, sizeof(i));
		invariant(upload_table_add(&plan->table, &uuid, &s) == 0);
		s->known = true;
		s->listed_n = s->gone_n = 1;
		upload_set_gone(plan, s, i < HISTORY ? GONE_LISTED : GONE_DELETED);
	}
	run_rounds(UPLOAD_RUN_EVERY, 1);
	ck_assert_uint_gt(upload_first_needed(plan), before);
	ck_assert_uint_eq(plan->table.count - plan->table.vacant, HISTORY + world.last);
	ck_assert_int_eq(
		manifest_chain_read_at(world.remote, upload_first_needed(plan), nullptr, &chain),
		0);
	ck_assert_uint_ge(chain.count, 1);
	manifest_chain_done(&chain);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("uploader under sustained load");
	TCase *tcase = tcase_create("sustained");
	tcase_set_timeout(tcase, 120);
	tcase_add_checked_fixture(tcase, world_begin, world_end);
	tcase_add_loop_test(tcase, old_manifests_are_pruned_under_load, 0, 2);
	tcase_add_test(tcase, a_round_does_not_look_up_the_history);
	tcase_add_test(tcase, a_history_beyond_one_manifest_still_gets_full_lists);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
