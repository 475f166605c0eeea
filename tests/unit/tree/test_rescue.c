/* The limits of rescue snapshots, their space, and the unlinked files that they catch. test_model.c has their promise. */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "engine/engine.h"
#include "tests/lib/fake_clock.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/check/check.h"
#include "tree/core.h"
#include "tree/snapshot/allowance.h"
#include "tree/snapshot/undo.h"

constexpr int MIB = 1 << 20;
constexpr int DISK_SIZE = 128 * MIB;

static struct disk *disk;
static struct engine *engine;
static struct tree *tree;
static struct fake_clock fake;
static char program[16];

static void start_tree(void)
{
	tree = open_tree(engine, &(struct tree_options){.no_flusher = true, .clock = &fake.clock});
	tree_undo_enable(tree);
	tree_rescue_enable(tree, true);
}

static void set_up(void)
{
	fake_clock_init(&fake);
	disk = sim_disk_new(1);
	sim_disk_set_space(disk, DISK_SIZE);
	OK(engine_format(disk, nullptr, nullptr));
	engine = open_engine(disk, nullptr);
	start_tree();
}

static void tear_down(void)
{
	uint64_t problems;

	OK(tree_check(tree, nullptr, nullptr, &problems));
	ck_assert_uint_eq(problems, 0);
	close_tree_and_engine(tree, engine);
	disk_free(disk);
}

static int fill(uint64_t inode, size_t size)
{
	static const uint8_t data[MIB] = {1};
	int r = 0;

	for (size_t at = 0; r == 0 && at < size; at += MIB)
		r = tree_write(tree, inode, data, min_u64(size - at, MIB), at, 0);
	return r;
}

static uint64_t create(const char *name, size_t size)
{
	struct tree_attr attr;

	OK(tree_make(tree, &(struct tree_new){.parent = TREE_TOP, .name = name, .mode = S_IFREG},
		     &attr));
	OK(fill(attr.inode, size));
	return attr.inode;
}

/* Inodes get their times from the system, so the fake clock is set by them. */
static void remove_at_age(const char *name, int64_t age_ms)
{
	struct tree_attr attr;

	OK(tree_lookup(tree, TREE_TOP, name, &attr));
	attr.birth_ns = attr.ctime_ns;
	fake_clock_set_wall_ns(&fake, (uint64_t)(attr.ctime_ns + age_ms * 1000000));
	(void)tree_rescue(tree, &attr, TREE_REMOVE, program);
	OK(tree_unlink(tree, TREE_TOP, name));
}

static void use_temporary_file(size_t size, int64_t age_ms)
{
	(void)create("temporary", size);
	fake_clock_advance_ms(&fake, (uint64_t)age_ms);
	remove_at_age("temporary", age_ms);
}

static struct tree_undo_status status(void)
{
	struct tree_undo_status status;

	tree_undo_load_status(tree, &status);
	return status;
}

static uint64_t live_mib(void)
{
	struct tree_usage usage;

	OK(tree_collect_all(tree));
	OK(tree_usage(tree, &usage));
	return (usage.live + usage.garbage) / MIB;
}

START_TEST(young_files_have_an_allowance)
{
	for (size_t periods = 1; periods <= 2; periods++) {
		for (int i = 0; i < 100; i++)
			use_temporary_file(10, RESCUE_MS - 1);
		ck_assert_uint_eq(tree_undo_count_rescues(tree), periods * ALLOWANCE_OF_PROGRAM);
		fake_clock_advance_ms(&fake, ALLOWANCE_PERIOD_MS);
	}
}
END_TEST

/* Returns the number of rescues that the program NUMBER causes with COUNT temporary files. */
static size_t run_program(int number, int count)
{
	const size_t before = tree_undo_count_rescues(tree);

	(void)snprintf(program, sizeof(program), "%d", number);
	for (int i = 0; i < count; i++)
		use_temporary_file(10 + (size_t)i % 2 + 2 * (size_t)number, 0);
	return tree_undo_count_rescues(tree) - before;
}

START_TEST(each_program_has_its_own_allowance_and_one_rescue_after_a_pause)
{
	ck_assert_uint_eq(run_program(0, ALLOWANCE_OF_PROGRAM), ALLOWANCE_OF_PROGRAM);
	ck_assert_int_eq(status().refused_ns, 0);
	ck_assert_uint_eq(run_program(0, 10), 0);
	ck_assert_int_gt(status().refused_ns, 0);
	ck_assert_uint_eq(run_program(1, 100), ALLOWANCE_OF_PROGRAM);
	fake_clock_advance_ms(&fake, ALLOWANCE_PAUSE_MS);
	ck_assert_uint_eq(run_program(0, 10), 1);
}
END_TEST

START_TEST(all_programs_share_a_total)
{
	for (int number = 0; number < 2 * ALLOWANCE_PROGRAMS_MAX; number++)
		(void)run_program(number, ALLOWANCE_OF_PROGRAM);
	ck_assert_uint_eq(tree_undo_count_rescues(tree), 1 + ALLOWANCE_TOTAL);
	fake_clock_advance_ms(&fake, RESCUE_MS);
	ck_assert_uint_eq(run_program(0, 10), 1);
}
END_TEST

START_TEST(one_rescue_serves_a_whole_deletion)
{
	static const char *const names[] = {"a", "b", "c"};

	for (size_t i = 0; i < ARRAY_SIZE(names); i++)
		(void)create(names[i], 10);
	for (size_t i = 0; i < ARRAY_SIZE(names); i++)
		remove_at_age(names[i], _i ? RESCUE_MS : 0);
	ck_assert_uint_eq(tree_undo_count_rescues(tree), 1);
}
END_TEST

START_TEST(a_journal_that_is_truncated_stays_young)
{
	const struct tree_attr journal = {
		.inode = create("journal", 10), .mode = S_IFREG, .links = 1};

	for (int i = 0; i < 100; i++) {
		(void)tree_rescue(tree, &journal, TREE_EMPTY, program);
		fake_clock_advance_ms(&fake, RESCUE_MS - 1);
	}
	ck_assert_uint_eq(tree_undo_count_rescues(tree), 1);
	fake_clock_advance_ms(&fake, 1);
	(void)tree_rescue(tree, &journal, TREE_EMPTY, program);
	ck_assert_uint_eq(tree_undo_count_rescues(tree), 2);
}
END_TEST

START_TEST(they_are_suspended_if_they_keep_exceeding_their_share)
{
	uint64_t baseline = 0;

	for (int round = 0; round < 2; round++) {
		ck_assert_int_eq(status().rescues, TREE_RESCUES_ON);
		if (_i == 0)
			OK(tree_undo_trim(tree, &baseline));
		else /* as in a large tree */
			fake_clock_advance_ms(&fake, 600000);
		for (int i = 0; i < 3; i++)
			use_temporary_file(5 * MIB, RESCUE_MS);
		OK(tree_undo_trim(tree, &baseline));
		ck_assert_uint_eq(tree_undo_count_rescues(tree), 1);
	}
	ck_assert_int_eq(status().rescues, TREE_RESCUES_SUSPENDED);
	use_temporary_file(10, RESCUE_MS);
	ck_assert_uint_eq(tree_undo_count_rescues(tree), 1);
	fake_clock_advance_ms(&fake, status().resume_in_ms);
	ck_assert_int_eq(status().rescues, TREE_RESCUES_ON);
	use_temporary_file(10, RESCUE_MS);
	ck_assert_uint_eq(tree_undo_count_rescues(tree), 2);
}
END_TEST

START_TEST(large_temporary_files_cost_no_older_history)
{
	struct tree_snapshot older;
	uint64_t baseline = 0;

	(void)create("kept", 10);
	OK(tree_undo_make(tree, "undo-older", &older));
	OK(tree_undo_trim(tree, &baseline));
	for (int i = 0; i < 2; i++) {
		use_temporary_file(DISK_SIZE / 2, RESCUE_MS);
		if (_i)
			OK(tree_undo_trim(tree, &baseline));
	}
	OK(tree_snapshot_check(tree, &older));
	const struct tree_undo_status before = status();
	ck_assert(before.dropped > 0 && before.dropped_ns > 0 && before.dropped_until_ns > 0);

	OK(tree_undo_save_status(tree));
	OK(tree_close(tree, nullptr));
	start_tree();
	ck_assert_int_eq(status().dropped_ns, before.dropped_ns);
	ck_assert_int_eq(status().dropped_until_ns, before.dropped_until_ns);
}
END_TEST

START_TEST(a_full_disk_permits_a_deletion_and_then_a_write)
{
	ck_assert_int_eq(fill(create("large", 0), DISK_SIZE), -ENOSPC);
	remove_at_age("large", RESCUE_MS);
	(void)create("next", DISK_SIZE / 2);
}
END_TEST

START_TEST(a_failure_shows_in_the_status_and_stops_no_deletion)
{
	struct tree_snapshot snapshot;
	char name[16];

	for (int i = 0; i < TREE_SNAPSHOTS_MAX; i++) {
		(void)snprintf(name, sizeof(name), "%d", i);
		OK(tree_snapshot_make(tree, name, &snapshot));
	}
	use_temporary_file(10, RESCUE_MS);
	ck_assert_int_eq(status().rescues, TREE_RESCUES_FAILING);
	ck_assert_int_eq(status().error, -EMLINK);
	while (tree_snapshots_newest(tree, &snapshot, 1) == 1)
		OK(tree_snapshot_remove(tree, snapshot.name));
	use_temporary_file(10, RESCUE_MS);
	ck_assert_int_eq(status().rescues, TREE_RESCUES_ON);
}
END_TEST

START_TEST(a_snapshot_keeps_no_unlinked_file)
{
	struct tree_snapshot named, unlinked;
	struct tree_attr attr;

	const uint64_t inode = create("secret", 4 * MIB);
	OK(tree_snapshot_make(tree, "named", &named));
	OK(tree_hold(tree, inode));
	OK(tree_unlink(tree, TREE_TOP, "secret"));
	OK(tree_snapshot_make(tree, "unlinked", &unlinked));
	tree_release(tree, inode);
	ck_assert_uint_eq(live_mib(), 4);

	OK(tree_rollback(tree, &named));
	OK(tree_lookup(tree, TREE_TOP, "secret", &attr));
	ck_assert_uint_eq(attr.stored, 4 * MIB);
	OK(tree_rollback(tree, &unlinked));
	OK(tree_snapshot_remove(tree, "named"));
	ck_assert_uint_eq(live_mib(), 0);
}
END_TEST

START_TEST(a_file_that_is_linked_after_a_snapshot_survives)
{
	struct tree_snapshot unnamed;
	struct tree_attr attr;
	uint8_t byte = 0;
	size_t count;

	const uint64_t inode = create(nullptr, 4 * MIB);
	OK(tree_hold(tree, inode));
	OK(tree_snapshot_make(tree, "unnamed", &unnamed));
	ck_assert_uint_eq(live_mib(), 4);
	OK(tree_link(tree, inode, TREE_TOP, "file", &attr));
	tree_release(tree, inode);
	ck_assert_uint_eq(live_mib(), 4);
	OK(tree_read(tree, inode, &byte, 1, 3 * MIB, &count));
	ck_assert_uint_eq(byte, 1);

	OK(tree_rollback(tree, &unnamed));
	ck_assert_int_eq(tree_lookup(tree, TREE_TOP, "file", &attr), -ENOENT);
	ck_assert_uint_eq(live_mib(), 0);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("rescue");
	TCase *tests = tcase_create("rescue");
	tcase_set_timeout(tests, 240);
	tcase_add_checked_fixture(tests, set_up, tear_down);
	tcase_add_test(tests, young_files_have_an_allowance);
	tcase_add_test(tests, each_program_has_its_own_allowance_and_one_rescue_after_a_pause);
	tcase_add_test(tests, all_programs_share_a_total);
	tcase_add_loop_test(tests, one_rescue_serves_a_whole_deletion, 0, 2);
	tcase_add_test(tests, a_journal_that_is_truncated_stays_young);
	tcase_add_loop_test(tests, they_are_suspended_if_they_keep_exceeding_their_share, 0, 2);
	tcase_add_loop_test(tests, large_temporary_files_cost_no_older_history, 0, 2);
	tcase_add_test(tests, a_full_disk_permits_a_deletion_and_then_a_write);
	tcase_add_test(tests, a_failure_shows_in_the_status_and_stops_no_deletion);
	tcase_add_test(tests, a_snapshot_keeps_no_unlinked_file);
	tcase_add_test(tests, a_file_that_is_linked_after_a_snapshot_survives);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
