/* What a long-running schedule needs: a bounded number of snapshots, and slots that are reused. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "engine/engine.h"
#include "fs/core/node/node.h"
#include "fs/posix/snap_handles.h"
#include "fs/posix/snap_thinning.h"
#include "tests/lib/sim_disk.h"
#include "tests/lib/thorough.h"

#define HOUR_MS INT64_C(3600000)
#define DAY_MS (24 * HOUR_MS)

enum { KEPT_MAX = 24 + 24 + 30 + 6, MS_NS = 1000000 };

START_TEST(thinning_leaves_hours_then_days_then_weeks)
{
	static struct tree_snapshot kept[KEPT_MAX];
	const int64_t end_ms = 70 * DAY_MS, keep_ms = 60 * DAY_MS;
	bool stays[KEPT_MAX];
	size_t count = 0;

	for (int64_t now_ms = 0; now_ms <= end_ms; now_ms += HOUR_MS / 4) {
		ck_assert_uint_lt(count, KEPT_MAX);
		kept[count].time_ns = now_ms * MS_NS;
		const size_t before = count + 1;
		for (size_t i = 0; i < before; i++)
			stays[i] =
				snap_thinning_keeps(kept, before, i, now_ms, HOUR_MS / 4, keep_ms);
		count = 0;
		for (size_t i = 0; i < before; i++)
			if (stays[i])
				kept[count++].time_ns = kept[i].time_ns;
	}
	ck_assert_int_eq(kept[0].time_ns / MS_NS, 14 * DAY_MS);
	for (size_t i = 0; i + 1 < count; i++) {
		const int64_t age_ms = end_ms - kept[i].time_ns / MS_NS;
		const int64_t gap_ms = (kept[i + 1].time_ns - kept[i].time_ns) / MS_NS;
		ck_assert_int_le(gap_ms, 7 * DAY_MS);
		ck_assert(age_ms >= 30 * DAY_MS || gap_ms <= DAY_MS);
		ck_assert(age_ms >= DAY_MS || gap_ms <= HOUR_MS);
		ck_assert(count - i > 24 || gap_ms == HOUR_MS / 4);
	}
	ck_assert(snap_thinning_keeps(kept, count, count - 1, 10 * end_ms, HOUR_MS / 4, keep_ms));
}
END_TEST

START_TEST(a_snapshot_ages_only_after_a_change)
{
	const struct tree_snapshot pair[] = {{.time_ns = 0}, {.time_ns = 100 * DAY_MS * MS_NS}};

	ck_assert(snap_thinning_keeps(pair, 2, 0, 105 * DAY_MS, HOUR_MS, 7 * DAY_MS));
	ck_assert(!snap_thinning_keeps(pair, 2, 0, 107 * DAY_MS, HOUR_MS, 7 * DAY_MS));
}
END_TEST

START_TEST(the_last_state_before_a_pause_stays)
{
	static struct tree_snapshot all[30];

	for (int64_t i = 0; i < 30; i++)
		all[i].time_ns = (i * 60000 + (i < 3 ? 0 : 5 * HOUR_MS)) * MS_NS;
	ck_assert(!snap_thinning_keeps(all, 30, 1, 6 * HOUR_MS, 60000, DAY_MS));
	ck_assert(snap_thinning_keeps(all, 30, 2, 6 * HOUR_MS, 60000, DAY_MS));
}
END_TEST

/* Returns the slot of a snapshot that has been deleted. */
static uint32_t visit_deleted(struct snap_handles *handles, struct tree *tree, uint64_t number)
{
	struct snap_handle *handle;

	ck_assert_int_eq(
		snap_handle_of(handles, tree, &(struct tree_snapshot){.number = number}, &handle),
		0);
	const uint32_t slot = handle->slot;
	(void)!snap_handle_put(handles, tree, handle, 0);
	return slot;
}

START_TEST(slots_are_reused_unless_a_file_is_open)
{
	struct disk *disk = sim_disk_new(1);
	struct snap_handles *handles;
	struct engine *engine;
	struct tree *tree;
	bool reused = false;

	ck_assert_int_eq(engine_format(disk, NULL, NULL), 0);
	ck_assert_int_eq(engine_open(disk, NULL, NULL, &engine), 0);
	ck_assert_int_eq(tree_open(engine, &(struct tree_options){.no_flusher = true}, NULL, &tree),
			 0);
	ck_assert_int_eq(snap_handles_new(&handles), 0);
	const uint32_t pinned = visit_deleted(handles, tree, 1);
	ck_assert_int_eq(snap_slot_pin(handles, pinned), 0);
	for (uint64_t number = THOROUGH ? 2 : NODE_SNAP_SLOT_MAX - 5000;
	     number < NODE_SNAP_SLOT_MAX + 100; number++)
		reused |= visit_deleted(handles, tree, number) == pinned;
	ck_assert(!reused);
	snap_handles_free(handles);
	ck_assert_int_eq(tree_close(tree, NULL), 0);
	ck_assert_int_eq(engine_close(engine, NULL), 0);
	disk_free(disk);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("snap_schedule");
	TCase *tests = tcase_create("snap_schedule");
	tcase_set_timeout(tests, 240);
	tcase_add_test(tests, thinning_leaves_hours_then_days_then_weeks);
	tcase_add_test(tests, a_snapshot_ages_only_after_a_change);
	tcase_add_test(tests, the_last_state_before_a_pause_stays);
	tcase_add_test(tests, slots_are_reused_unless_a_file_is_open);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
