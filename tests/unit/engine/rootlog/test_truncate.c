/*
 * Roots that are cut, and a log that begins with a late root, while the power or a call fails at any step: all of the cut counts, or
 * none of it, and what is published afterwards is there.
 */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "engine/rootlog/root_log.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/thorough.h"

constexpr int SEEDS = THOROUGH ? 8 : 2;
constexpr int LAST = 12;
constexpr int MORE = 5;
constexpr uint64_t LATE = (uint64_t)1 << 33;

static struct disk *disk;
static struct root_log *root_log;

/* VERSION: before the cut 1, behind it 2. */
static struct root_record record_of(uint64_t seq, uint64_t version)
{
	return (struct root_record){
		.root = {.seq = seq, .time_ns = seq, .pointer.offset = 10 * seq + version}};
}

static uint64_t last_seq(void)
{
	struct root_record record;
	return root_log_last(root_log, &record) == 0 ? record.root.seq : 0;
}

/* RESULT is what the disk says. */
static int publish(uint64_t version, int result)
{
	struct root_record record = record_of(last_seq() + 1, version);
	struct disk_job job;

	int r = root_log_prepare(root_log, &record, &job);
	if (r < 0)
		return r;
	r = disk_commit(disk, &job, 1);
	root_log_done(root_log, result < 0 ? result : r);
	return r;
}

static void open_log(void)
{
	struct reterr err = {};
	int r = root_log_open(disk, false, &err, &root_log);
	ck_assert_msg(r == 0, "%d %s", r, err.text);
}

/* Twelve roots in three files: after each failure the log continues in a new file. */
static void begin(uint64_t seed)
{
	disk = sim_disk_new(seed);
	ck_assert_int_eq(root_log_create(disk), 0);
	open_log();
	while (last_seq() < LAST) {
		ck_assert_int_eq(publish(1, 0), 0);
		if (last_seq() % 5 == 0)
			ck_assert_int_eq(publish(3, -EIO), 0);
	}
}

static void end(void)
{
	root_log_close(root_log);
	disk_free(disk);
	root_log = nullptr;
	disk = nullptr;
}

/* Power fails, and DISK is what is left. It fails once more AFTER operations of the next start, if that is not 0. */
static void lose_power(uint64_t seed, uint64_t after)
{
	struct disk *left = sim_disk_crash(disk, seed);
	end();
	disk = left;
	if (after == 0)
		return;
	sim_disk_cut_after(disk, after);
	(void)root_log_open(disk, false, nullptr, &root_log);
	lose_power(seed + 1, 0);
}

static void check(uint64_t first, uint64_t old, uint64_t last)
{
	struct root_log_checked checked;
	struct root_record record;
	uint64_t from, to;

	root_log_range(root_log, &from, &to);
	ck_assert_uint_eq(to, last);
	ck_assert_uint_eq(from, first);
	for (uint64_t seq = first; seq && seq <= last; seq++) {
		ck_assert_int_eq(root_log_get(root_log, seq, &record), 0);
		ck_assert_uint_eq(record.root.pointer.offset, 10 * seq + (seq <= old ? 1 : 2));
	}
	ck_assert_int_eq(root_log_check(root_log, true, nullptr, nullptr, &checked), 0);
	ck_assert_uint_eq(checked.problems, 0);
}

/* The log has the old roots up to OLD. It accepts more, and loses power once more. */
static void check_goes_on(uint64_t first, uint64_t old, uint64_t seed)
{
	check(old ? first : 0, old, old);
	for (unsigned i = 0; i < MORE; i++)
		ck_assert_int_eq(publish(2, 0), 0);
	lose_power(seed, 0);
	open_log();
	check(old ? first : 1, old, old + MORE);
}

START_TEST(power_cuts_around_a_cut)
{
	const uint64_t to = (uint64_t)_i;
	bool off = true;

	for (uint64_t n = 0; off; n++)
		for (uint64_t seed = 0; seed < SEEDS; seed++) {
			begin(seed + 1);
			sim_disk_cut_after(disk, n);
			bool done = root_log_cut_above(root_log, to) == 0;
			off = sim_disk_is_off(disk);
			ck_assert(done || off);
			lose_power(seed, seed % 4 * 3);
			if (seed % 3 == 0) /* which has nothing to do */
				ck_assert_int_eq(
					root_log_repair(disk, nullptr, nullptr, nullptr, nullptr),
					0);
			open_log();
			uint64_t last = last_seq();
			ck_assert(last == to || (last == LAST && !done));
			check_goes_on(1, last, seed);
			end();
		}
}
END_TEST

START_TEST(power_cuts_around_a_late_begin)
{
	const struct root_record first = record_of(LATE, 1);
	bool off = true;

	for (uint64_t n = 0; off; n++)
		for (uint64_t seed = 0; seed < SEEDS; seed++) {
			disk = sim_disk_new(seed + 1);
			ck_assert_int_eq(root_log_create(disk), 0);
			open_log();
			sim_disk_cut_after(disk, n);
			bool done = root_log_begin(root_log, &first.root, 1, first.epoch) == 0;
			off = sim_disk_is_off(disk);
			ck_assert(done || off);
			lose_power(seed, seed % 4 * 3);
			open_log();
			uint64_t last = last_seq();
			ck_assert(last == LATE || (last == 0 && !done));
			check_goes_on(LATE, last, seed);
			end();
		}
}
END_TEST

START_TEST(power_cuts_around_a_new_beginning)
{
	const struct root_record first = record_of(LATE, 1);
	bool off = true;

	for (uint64_t n = 0; off; n++)
		for (uint64_t seed = 0; seed < SEEDS; seed++) {
			begin(seed + 1);
			sim_disk_cut_after(disk, n);
			bool done = root_log_begin(root_log, &first.root, 1, first.epoch) == 0;
			off = sim_disk_is_off(disk);
			ck_assert(done || off);
			lose_power(seed, seed % 4 * 3);
			open_log();
			uint64_t last = last_seq();
			ck_assert(last == LATE || (last == LAST && !done));
			check_goes_on(last == LATE ? LATE : 1, last, seed);
			end();
		}
}
END_TEST

/*
 * The NTH call of KIND fails during a truncation or a late begin, and the same process continues.
 * Returns whether there was such a call.
 */
static bool fail_once(enum sim_kind kind, uint64_t nth, uint64_t to, int code, uint64_t seed)
{
	const struct root_record first = record_of(LATE, 1);
	uint64_t old = to;

	begin(seed);
	if (to == LATE)
		ck_assert_int_eq(root_log_cut_above(root_log, 0), 0);
	sim_disk_fail(disk, kind, nth, code, false);
	int r = to == LATE ? root_log_begin(root_log, &first.root, 1, first.epoch)
			   : root_log_cut_above(root_log, to);
	bool met = sim_disk_failures(disk) > 0;
	sim_disk_fail(disk, kind, 0, 0, false);
	ck_assert(r == 0 || met);
	if (r < 0)
		old = last_seq();
	ck_assert(old == to || old == (to == LATE ? 0 : LAST));
	/* What is published now must be found, whatever the failure has left. */
	if (seed % 2)
		check_goes_on(to == LATE ? LATE : 1, old, seed);
	end();
	return met;
}

START_TEST(a_call_that_fails_costs_no_later_root)
{
	static const enum sim_kind kinds[] = {SIM_OPEN,   SIM_CREATE,   SIM_WRITE,   SIM_FLUSH,
					      SIM_RENAME, SIM_SYNC_DIR, SIM_RESERVE, SIM_UNLINK,
					      SIM_READ,   SIM_LIST};
	static const uint64_t ends[] = {0, 7, LATE};

	for (size_t k = 0; k < ARRAY_SIZE(kinds); k++) {
		bool met = true;
		for (uint64_t nth = 1; met; nth++)
			for (uint64_t seed = 0; seed < 2 * SEEDS; seed++)
				met = fail_once(kinds[k], nth, ends[_i], seed % 4 ? -EIO : -ENOSPC,
						seed);
	}
}
END_TEST

/* A read-only open sees the result of an interrupted truncation, and changes nothing. */
START_TEST(an_interrupted_cut_is_readable)
{
	begin(1);
	sim_disk_fail(disk, SIM_CREATE, 2, -EIO, true); /* the first one is of "kept" */
	ck_assert_int_eq(root_log_cut_above(root_log, 3), -EIO);
	root_log_close(root_log);
	ck_assert_int_eq(root_log_open(disk, true, nullptr, &root_log), 0);
	check(1, 3, 3);
	ck_assert_int_eq(root_log_cut_above(root_log, 1), -EROFS);
	end();
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("root_log_cut");
	TCase *tests = tcase_create("cut");
	tcase_set_timeout(tests, 60);
	tcase_add_loop_test(tests, power_cuts_around_a_cut, 0, LAST);
	tcase_add_test(tests, power_cuts_around_a_late_begin);
	tcase_add_loop_test(tests, a_call_that_fails_costs_no_later_root, 0, 3);
	tcase_add_test(tests, power_cuts_around_a_new_beginning);
	tcase_add_test(tests, an_interrupted_cut_is_readable);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
