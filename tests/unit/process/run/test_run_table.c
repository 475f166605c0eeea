/* When a leader hands over for the commands of `protofs run`, on a simulated clock; and their lease. */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "process/run/run_lease.h"
#include "process/run/run_lock.h"
#include "process/run/run_table.h"

static struct run_table table;
static uint64_t now_ms;

static void setup(void)
{
	run_table_init(&table);
	now_ms = 1;
}

static void teardown(void)
{
	run_table_done(&table);
}

static void hear(const char *report)
{
	ck_assert_int_eq(run_table_hear(&table, report, now_ms), 0);
}

static bool yields_to(const char *names)
{
	struct run_offer offer = {.node = 2};

	(void)snprintf(offer.names, sizeof(offer.names), "%s", names);
	return run_table_place(&table, &offer, 1, now_ms) != 0;
}

/* The same within TIME_MS, while a supervisor repeats REPORT. */
static bool yields_within(uint64_t time_ms, const char *names, const char *report)
{
	for (const uint64_t end_ms = now_ms + time_ms; now_ms < end_ms;
	     now_ms += RUN_LEASE_RENEW_MS) {
		if (report)
			hear(report);
		if (yields_to(names))
			return true;
	}
	return false;
}

static void expect_problems(bool fails, bool misses)
{
	struct reterr failing, missing;

	run_table_problems(&table, now_ms, &failing, &missing);
	ck_assert_int_eq(failing.code != 0, fails);
	ck_assert_int_eq(missing.code != 0, misses);
}

static void keep_failing(uint64_t run_ms)
{
	for (int i = 0; i < RUN_FAILURES_MAX; i++) {
		hear("started:db");
		expect_problems(false, false);
		now_ms += run_ms;
		hear("failed:db");
	}
}

START_TEST(a_missing_supervisor_gets_time_to_restart)
{
	ck_assert(!yields_within(RUN_SHORT_MS, "", nullptr));
	ck_assert(!yields_within(RUN_GRACE_MS, "db\n", nullptr));
	hear("present:db");
	ck_assert(!yields_within(RUN_ABSENT_MS + RUN_GRACE_MS, "db\n", nullptr));
	expect_problems(false, false);
	ck_assert(yields_within(1000, "db\n", nullptr));
	expect_problems(false, true);
	ck_assert(!yields_to(""));
	expect_problems(false, false);
}
END_TEST

START_TEST(a_working_command_is_not_given_up)
{
	hear("started:web");
	ck_assert(!yields_within(RUN_SHORT_MS, "db\n", "present:web"));
	expect_problems(false, true);
	ck_assert(yields_to("db\nweb\n"));
}
END_TEST

START_TEST(a_finished_or_unreported_command_stays)
{
	hear("started:job");
	hear("finished:job");
	ck_assert(!yields_within(RUN_SHORT_MS, "job\n", nullptr));
	run_table_set_programs(&table, 1);
	ck_assert(!yields_within(RUN_SHORT_MS, "db\n", nullptr));
	expect_problems(false, false);
}
END_TEST

START_TEST(only_short_runs_count_and_a_longer_one_recovers)
{
	keep_failing(RUN_SHORT_MS);
	ck_assert(!yields_to("db\n"));
	run_table_next_role(&table, true, now_ms);
	keep_failing(20000);
	ck_assert(yields_to("db\n"));
	hear("started:db");
	run_table_set_programs(&table, 1);
	ck_assert(!yields_within(20000, "db\n", "present:db"));
	expect_problems(true, false);
	ck_assert(!yields_within(RUN_STABLE_MS, "db\n", "present:db"));
	expect_problems(false, false);
}
END_TEST

START_TEST(a_killed_supervisor_counts_as_a_failure)
{
	for (int i = 0; i <= RUN_FAILURES_MAX; i++)
		hear("started:db");
	expect_problems(true, false);
	run_table_set_programs(&table, 1);
	ck_assert(!yields_to("db\n"));
	run_table_set_programs(&table, 0);
	ck_assert(yields_to("db\n"));
}
END_TEST

START_TEST(each_failed_turn_doubles_the_backoff)
{
	static const uint64_t minutes[] = {1, 2, 4, 8, 16, 32, 32};
	char names[RUN_OFFER_SIZE];

	for (size_t i = 0; i < ARRAY_SIZE(minutes); i++) {
		keep_failing(0);
		run_table_next_role(&table, false, now_ms);
		now_ms += minutes[i] * 60000 - 1;
		hear("present:db");
		run_table_offer(&table, now_ms, names);
		ck_assert_str_eq(names, "");
		run_table_offer(&table, ++now_ms, names);
		ck_assert_str_eq(names, "db\n");
		run_table_next_role(&table, true, now_ms);
	}
}
END_TEST

START_TEST(input_is_bounded)
{
	char text[RUN_OFFER_SIZE];

	ck_assert_int_eq(run_table_hear(&table, "present", now_ms), -EINVAL);
	ck_assert_int_eq(run_table_hear(&table, "present:a\nb", now_ms), -EINVAL);
	(void)snprintf(text, sizeof(text), "%0*d\n", RUN_NAME_SIZE, 0);
	ck_assert(!yields_within(RUN_SHORT_MS, text, nullptr));
	for (int i = 0; i < RUN_COMMANDS_MAX; i++) {
		(void)snprintf(text, sizeof(text), "present:%0*d", RUN_NAME_SIZE - 1, i);
		hear(text);
	}
	run_table_offer(&table, now_ms, text);
	ck_assert_uint_eq(strlen(text), RUN_OFFER_SIZE - 1);
	ck_assert_int_eq(run_table_hear(&table, "present:db", now_ms), -ENOSPC);
	now_ms += RUN_ABSENT_MS;
	hear("present:db");
}
END_TEST

START_TEST(a_lease_covers_its_time_only)
{
	constexpr int HOUR_MS = 3600000;
	struct run_lease lease;
	char path[32];

	(void)snprintf(path, sizeof(path), "/lease-%d", (int)getpid());
	CLEANUP(fd_close) int directory = run_lock_open_directory(path);
	const uint64_t began_ms = clock_now_ms();
	run_lease_init(&lease, path, began_ms + HOUR_MS);
	run_lease_renew(&lease, 0);
	ck_assert(!run_lease_is_valid(&lease) && run_lease_has_expired(directory, path, began_ms));
	run_lease_renew(&lease, RUN_LEASE_FOREVER);
	ck_assert(!run_lease_allows_start(&lease));
	ck_assert(!run_lease_has_expired(directory, path, began_ms + HOUR_MS));
	run_lease_renew(&lease, began_ms + 1500);
	ck_assert(!run_lease_has_expired(directory, path, began_ms + 1500));
	ck_assert(run_lease_has_expired(directory, path, began_ms + 1500 + RUN_LEASE_SLACK_MS));
	ck_assert_int_eq(run_lock_is_held(path), 0);
	run_lease_done(&lease);
	ck_assert(run_lease_has_expired(directory, path, began_ms));
}
END_TEST

START_TEST(a_relayed_lease_cannot_end_early)
{
	constexpr int HOUR_MS = 3600000;
	const uint64_t promised_ms = clock_now_ms() + HOUR_MS;
	struct run_lease lease;

	run_lease_init(&lease, "/relayed", 0);
	run_lease_renew(&lease, promised_ms);
	ck_assert_uint_lt(run_lease_killed_by_ms(&lease), promised_ms);
	const uint64_t left_ms = run_lease_relay_ms(&lease);
	ck_assert(left_ms > HOUR_MS / 2 && left_ms <= HOUR_MS + RUN_LEASE_SLACK_MS);
	ck_assert_uint_eq(run_lease_killed_by_ms(&lease),
			  promised_ms + RUN_LEASE_SLACK_MS + RUN_LEASE_KILL_MS);
	run_lease_renew(&lease, RUN_LEASE_FOREVER);
	ck_assert_uint_lt(run_lease_killed_by_ms(&lease), promised_ms);
	run_lease_done(&lease);
	ck_assert_uint_eq(run_lease_relay_ms(&lease), 0);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("run_table");
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_set_timeout(tcase, 120);
	tcase_add_test(tcase, a_missing_supervisor_gets_time_to_restart);
	tcase_add_test(tcase, a_working_command_is_not_given_up);
	tcase_add_test(tcase, a_finished_or_unreported_command_stays);
	tcase_add_test(tcase, only_short_runs_count_and_a_longer_one_recovers);
	tcase_add_test(tcase, a_killed_supervisor_counts_as_a_failure);
	tcase_add_test(tcase, each_failed_turn_doubles_the_backoff);
	tcase_add_test(tcase, input_is_bounded);
	tcase_add_test(tcase, a_lease_covers_its_time_only);
	tcase_add_test(tcase, a_relayed_lease_cannot_end_early);
	Suite *suite = suite_create("process/run/run_table");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
