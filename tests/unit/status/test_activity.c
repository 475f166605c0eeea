/* The activity counters: percentiles, rates, and the text of .ctl/counters. */
#include "status/activity.h"

#include <check.h>
#include <errno.h>
#include <string.h>

#include "base/attr.h"

static const struct activity idle = {.mounted_ns = 1, .time_ms = 1000};

static void assert_near(double seconds, uint64_t want_us)
{
	ck_assert_double_eq_tol(seconds * 1e6, (double)want_us, (double)want_us / 4 + 1);
}

START_TEST(test_every_latency_is_reported_within_a_quarter)
{
	for (uint64_t us = 0; us < 1 << 26; us += us / 50 + 1) {
		struct activity after = {.time_ms = 2000};
		after.fsyncs[activity_bucket(us)] = 1;
		assert_near(activity_rates(&idle, &after).fsync_p99_s, us);
	}
	ck_assert_uint_eq(activity_bucket((1 << 26) - 1), ACTIVITY_BUCKETS - 2);
	ck_assert_uint_eq(activity_bucket(UINT64_MAX), ACTIVITY_BUCKETS - 1);
}
END_TEST

START_TEST(test_percentiles_cover_only_the_interval)
{
	struct activity before = idle;
	before.fsyncs[activity_bucket(5000000)] = 1000;
	struct activity after = before;

	after.time_ms += 2000;
	after.fsyncs[activity_bucket(300)] += 99;
	after.fsyncs[activity_bucket(80000)] += 1;
	assert_near(activity_rates(&before, &after).fsync_p99_s, 300);
	after.fsyncs[activity_bucket(80000)] += 1;
	const struct activity_rates rates = activity_rates(&before, &after);
	ck_assert_double_eq(rates.fsyncs, 50.5);
	assert_near(rates.fsync_p50_s, 300);
	assert_near(rates.fsync_p99_s, 80000);
}
END_TEST

START_TEST(test_a_restarted_counter_and_an_empty_interval)
{
	const struct activity before = {.time_ms = 1000, .bytes_read = 10, .bytes_uploaded = 900};
	const struct activity after = {.time_ms = 1500, .bytes_read = 60, .bytes_uploaded = 7};

	ck_assert_double_eq(activity_rates(&before, &after).read, 100);
	ck_assert_double_eq(activity_rates(&before, &after).upload, 14);
	ck_assert_double_eq(activity_rates(&after, &after).read, 0);
}
END_TEST

START_TEST(test_the_text_round_trips)
{
	CLEANUP(buf_done) struct buf text = {.max = 1 << 16};
	struct activity sample = {1, 2, 3, 4, 5, 6, UINT64_MAX, {}}, parsed;

	for (size_t i = 0; i < ACTIVITY_BUCKETS; i++)
		sample.fsyncs[i] = i + 1;
	ck_assert_int_eq(activity_as_text(&sample, &text), 0);
	ck_assert_int_eq(buf_append(&text, "time_ms_of_a_later_version 9\n", 30), 0);
	ck_assert_int_eq(activity_parse((const char *)text.data, &parsed), 0);
	ck_assert_mem_eq(&parsed, &sample, sizeof(sample));
}
END_TEST

START_TEST(test_other_texts_are_refused)
{
	static const char *const texts[] = {"",
					    "mounted_ns",
					    "mounted_ns 1",
					    "mounted_ns x\n",
					    "time_ms 1\n",
					    "mounted_ns 1\n\n"};
	struct activity parsed;

	for (size_t i = 0; i < ARRAY_SIZE(texts); i++)
		ck_assert_int_eq(activity_parse(texts[i], &parsed), -EBADMSG);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("activity");
	TCase *tests = tcase_create("all");
	tcase_add_test(tests, test_every_latency_is_reported_within_a_quarter);
	tcase_add_test(tests, test_percentiles_cover_only_the_interval);
	tcase_add_test(tests, test_a_restarted_counter_and_an_empty_interval);
	tcase_add_test(tests, test_the_text_round_trips);
	tcase_add_test(tests, test_other_texts_are_refused);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
