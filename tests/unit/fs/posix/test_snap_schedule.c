/* Retention, also under wrong clocks; and the slots that a long-running schedule must reuse. */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/engine.h"
#include "fs/core/node/node.h"
#include "fs/posix/snap_handles.h"
#include "fs/posix/snap_thinning.h"
#include "tests/lib/fake_clock.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/thorough.h"
#include "tests/lib/tree_fixture.h"
#include "tree/core.h"
#include "tree/snapshot/aging.h"
#include "tree/snapshot/undo.h"

constexpr int64_t HOUR_MS = 3600000;
constexpr int64_t DAY_MS = 24 * HOUR_MS;

constexpr int KEPT_MAX = 24 + 24 + 30 + 6;
constexpr int MS_NS = 1000000;

START_TEST(thinning_leaves_hours_then_days_then_weeks)
{
	static struct tree_snapshot kept[KEPT_MAX];
	const int64_t end_ms = 70 * DAY_MS, keep_ms = 60 * DAY_MS;
	bool stays[KEPT_MAX];
	size_t count = 0;

	for (int64_t now_ms = 0; now_ms <= end_ms; now_ms += HOUR_MS / 4) {
		ck_assert_uint_lt(count, KEPT_MAX);
		kept[count].time_ns = kept[count].stamp_ns = now_ms * MS_NS;
		const size_t before = count + 1;
		for (size_t i = 0; i < before; i++)
			stays[i] =
				snap_thinning_keeps(kept, before, i, now_ms, HOUR_MS / 4, keep_ms);
		count = 0;
		for (size_t i = 0; i < before; i++)
			if (stays[i])
				kept[count++] = kept[i];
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
	const struct tree_snapshot pair[] = {
		{.time_ns = 0},
		{.time_ns = 100 * DAY_MS * MS_NS, .stamp_ns = 100 * DAY_MS * MS_NS}};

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

START_TEST(the_end_of_a_working_day_stays_in_any_zone)
{
	constexpr int HOURS = 10;
	constexpr int DAYS = 4;
	constexpr int COUNT = HOURS * DAYS;
	static struct tree_snapshot all[COUNT];

	for (int64_t i = 0; i < COUNT; i++)
		all[i].time_ns = all[i].stamp_ns =
			(i / HOURS * DAY_MS + (_i + i % HOURS) * HOUR_MS) * MS_NS;
	ck_assert(snap_thinning_keeps(all, COUNT, HOURS - 1, 6 * DAY_MS, 300000, 7 * DAY_MS));
}
END_TEST

/* ---- With a tree and its clocks -------------------------------------------------------------- */

static struct {
	struct disk *disk;
	struct engine *engine;
	struct tree *tree;
	struct fake_clock clock;
	struct snap_policy policy;
	uint64_t random;
	int64_t budget_ms; /* by which a snapshot of the beginning may have aged */
	struct {
		uint64_t number;
		int64_t budget_ms;
	} taken[4096];
	size_t count;
} world;

static uint64_t draw(uint64_t below)
{
	world.random = world.random * 6364136223846793005u + 1442695040888963407u;
	return (world.random >> 20) % below;
}

static void mount(void)
{
	const struct tree_options options = {.no_flusher = true, .clock = &world.clock.clock};

	world.tree = open_tree(world.engine, &options);
	(void)tree_aging_now_ns(world.tree);
	world.budget_ms += AGING_CREDIT_MS;
}

static void remount_after(int64_t ms)
{
	OK(tree_close(world.tree, nullptr));
	fake_clock_advance_ms(&world.clock, (uint64_t)ms);
	mount();
}

static void begin_world(void)
{
	memset(&world, 0, sizeof(world));
	world.policy = (struct snap_policy){true, 300000, 7 * DAY_MS};
	fake_clock_init(&world.clock);
	fake_clock_set_wall_ns(&world.clock, 20000 * DAY_MS * MS_NS);
	world.disk = sim_disk_new(1);
	OK(engine_format(world.disk, nullptr, nullptr));
	world.engine = open_engine(world.disk, nullptr);
	mount();
}

static void end_world(void)
{
	close_tree_and_engine(world.tree, world.engine);
	disk_free(world.disk);
}

static void run_for(int64_t ms)
{
	fake_clock_advance_ms(&world.clock, (uint64_t)ms);
	(void)tree_aging_now_ns(world.tree);
	world.budget_ms += AGING_PACE_MAX * ms;
}

static void shift_date(int64_t ms)
{
	fake_clock_set_wall_ns(&world.clock, world.clock.wall_ns + (uint64_t)(ms * MS_NS));
}

static void take(const char *prefix)
{
	struct tree_snapshot snapshot;
	char name[64];

	ck_assert_uint_lt(world.count, ARRAY_SIZE(world.taken));
	(void)snprintf(name, sizeof(name), "%s%zu", prefix, world.count);
	OK(tree_undo_make(world.tree, name, &snapshot));
	(void)tree_aging_now_ns(world.tree);
	world.taken[world.count].number = snapshot.number;
	world.taken[world.count++].budget_ms = world.budget_ms;
}

/* Stores a rescue snapshot, as version 0.8.0 did before a deletion. */
static void rescue(void)
{
	constexpr uint8_t FLAGS = 0xc1;
	uint8_t value[64];
	struct transaction txn;

	run_for(1000);
	store_le64(value, world.clock.wall_ns);
	uint8_t *at = value + 8;
	at += sprintf((char *)at, "undo-%llu.000000", (unsigned long long)world.clock.now_ms) + 1;
	*at++ = FLAGS;
	store_le64(at, (uint64_t)tree_aging_now_ns(world.tree));
	OK(txn_begin(world.tree->log, &txn));
	OK(txn_end(&txn, txn_put(&txn, key_of(ITEM_SNAPSHOT, 0, txn.seq), value,
				 (size_t)(at + 8 - value))));
}

/* The snapshot of a revert goes only by age, so its deletion shows how fast it has aged. */
static int remove_checked(void *, const struct tree_snapshot *snapshot)
{
	for (size_t i = 0; snap_series_of(snapshot) == SERIES_REQUESTED && i < world.count; i++)
		if (world.taken[i].number == snapshot->number)
			ck_assert_int_gt(world.budget_ms - world.taken[i].budget_ms,
					 world.policy.keep_ms);
	return tree_snapshot_remove_scheduled(world.tree, snapshot->name);
}

static size_t thin(void)
{
	int64_t unused;

	OK(snap_thin(world.tree, &world.policy, remove_checked, nullptr));
	return tree_snapshot_count(world.tree, &unused);
}

START_TEST(no_clock_ages_a_snapshot_faster_than_the_limit)
{
	static const int64_t scales_ms[] = {1000, HOUR_MS, 10 * DAY_MS, 400 * DAY_MS};

	world.random = (uint64_t)_i;
	for (int step = 0; step < 300; step++) {
		const int64_t ms = (int64_t)draw((uint64_t)scales_ms[draw(ARRAY_SIZE(scales_ms))]);
		const uint64_t choice = draw(16);
		if (choice == 0)
			remount_after(ms);
		else if (choice < 4)
			shift_date(choice == 1 ? -ms : ms);
		else if (choice < 10)
			run_for(ms % HOUR_MS);
		else
			take(choice % 2 ? UNDO_PREFIX : "before-revert-");
		(void)thin();
	}
	/* Whatever the dates were, all but the newest of the periodic ones expire in the end. */
	run_for(2 * AGING_PACE_MAX * world.policy.keep_ms + DAY_MS);
	ck_assert_uint_eq(thin(), 1);
}
END_TEST

START_TEST(a_wrong_date_or_an_absence_deletes_nothing)
{
	for (int day = 0; day < 5; day++) {
		take(UNDO_PREFIX);
		run_for(DAY_MS);
	}
	shift_date(365 * DAY_MS);
	run_for(2000);
	take(UNDO_PREFIX);
	ck_assert_uint_eq(thin(), 6);
	shift_date(-365 * DAY_MS);
	remount_after(100 * DAY_MS);
	take(UNDO_PREFIX);
	ck_assert_uint_eq(thin(), 7);
}
END_TEST

START_TEST(a_rescue_outlasts_weekends_and_wrong_dates)
{
	run_for(2 * DAY_MS);
	rescue();
	shift_date(3 * DAY_MS); /* the machine was suspended */
	run_for(2 * HOUR_MS);
	ck_assert_uint_eq(thin(), 1);
	for (size_t mounts = 1; mounts <= 3; mounts++) {
		remount_after(365 * DAY_MS);
		take("before-revert-");
		ck_assert_uint_eq(thin(), 1 + mounts);
	}
	world.policy.keep_ms = 100 * DAY_MS;
	run_for(DAY_MS - 1);
	ck_assert_uint_eq(thin(), 4);
	run_for(1);
	ck_assert_uint_eq(thin(), 3);
}
END_TEST

START_TEST(short_daily_mounts_age_snapshots_by_the_calendar)
{
	for (size_t day = 0; day < 20; day++) {
		remount_after(DAY_MS - 1000);
		run_for(1000);
		take(UNDO_PREFIX);
		ck_assert_uint_eq(thin(), day < 8 ? day + 1 : 8);
	}
}
END_TEST

START_TEST(a_first_mount_in_1970_keeps_their_number_bounded)
{
	fake_clock_set_wall_ns(&world.clock, 1000 * MS_NS);
	take(UNDO_PREFIX);
	shift_date(20000 * DAY_MS);
	for (int hour = 0; hour < 10 * 24; hour++) {
		run_for(HOUR_MS);
		take(UNDO_PREFIX);
		ck_assert_uint_le(thin(), 7 * 24 + 2);
	}
}
END_TEST

START_TEST(no_series_displaces_another)
{
	constexpr int PERIODIC = 24;
	constexpr int REVERTS = 30;
	constexpr int RESCUES = 640;

	for (int i = 0; i < PERIODIC; i++)
		take(UNDO_PREFIX);
	for (int i = 0; i < REVERTS; i++)
		take("before-revert-");
	for (int i = 0; i < RESCUES; i++)
		rescue();
	ck_assert_uint_eq(thin(), PERIODIC + REVERTS + RESCUES);
	run_for(DAY_MS - HOUR_MS);
	ck_assert_uint_eq(thin(), PERIODIC + REVERTS + RESCUES);
	run_for(2 * HOUR_MS);
	ck_assert_uint_eq(thin(), PERIODIC + REVERTS);
	rescue();
	run_for(2 * HOUR_MS);
	world.policy.keep_ms = HOUR_MS;
	ck_assert_uint_eq(thin(), 1);
}
END_TEST

/* ---- Slots ----------------------------------------------------------------------------------- */

/* Returns the slot of a snapshot that has been deleted. */
static uint32_t visit_deleted(struct snap_handles *handles, struct tree *tree, uint64_t number)
{
	struct snap_handle *handle;

	ck_assert_int_eq(
		snap_handle_of(handles, tree, &(struct tree_snapshot){.number = number}, &handle),
		0);
	const uint32_t slot = handle->slot;
	(void)snap_handle_put(handles, tree, handle, 0);
	return slot;
}

START_TEST(slots_are_reused_unless_a_file_is_open)
{
	struct disk *disk = sim_disk_new(1);
	struct snap_handles *handles;
	struct engine *engine;
	struct tree *tree;
	bool reused = false;

	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	engine = open_engine(disk, nullptr);
	tree = open_idle_tree(engine);
	ck_assert_int_eq(snap_handles_new(&handles), 0);
	const uint32_t pinned = visit_deleted(handles, tree, 1);
	ck_assert_int_eq(snap_slot_pin(handles, pinned), 0);
	for (uint64_t number = THOROUGH ? 2 : NODE_SNAP_SLOT_MAX - 5000;
	     number < NODE_SNAP_SLOT_MAX + 100; number++)
		reused |= visit_deleted(handles, tree, number) == pinned;
	ck_assert(!reused);
	snap_handles_free(handles);
	close_tree_and_engine(tree, engine);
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
	tcase_add_loop_test(tests, the_end_of_a_working_day_stays_in_any_zone, 0, 24);
	tcase_add_test(tests, slots_are_reused_unless_a_file_is_open);
	suite_add_tcase(suite, tests);
	TCase *clocks = tcase_create("clocks");
	tcase_set_timeout(clocks, 240);
	tcase_add_checked_fixture(clocks, begin_world, end_world);
	tcase_add_loop_test(clocks, no_clock_ages_a_snapshot_faster_than_the_limit, 0,
			    THOROUGH ? 100 : 10);
	tcase_add_test(clocks, a_wrong_date_or_an_absence_deletes_nothing);
	tcase_add_test(clocks, a_rescue_outlasts_weekends_and_wrong_dates);
	tcase_add_test(clocks, short_daily_mounts_age_snapshots_by_the_calendar);
	tcase_add_test(clocks, a_first_mount_in_1970_keeps_their_number_bounded);
	tcase_add_test(clocks, no_series_displaces_another);
	suite_add_tcase(suite, clocks);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
