/* The spellings of --at, in Central European Time on the day that summer time ends. */
#include <check.h>
#include <stdlib.h>
#include <string.h>

#include "codec/text.h"
#include "codec/time_spec.h"

constexpr char NOW[] = "2026-10-25T12:00:00Z";

static const char *const accepted[][2] = {
	{" NOW\n", NOW},
	{"10 minutes ago", "2026-10-25T11:50:00Z"},
	{"an hour ago", "2026-10-25T11:00:00Z"},
	{"1h30min", "2026-10-25T10:30:00Z"},
	{"1 day, 2 hours and 1 sec ago", "2026-10-24T09:59:59Z"},
	{"-2d", "2026-10-23T12:00:00Z"},
	{"now - 1 week", "2026-10-18T12:00:00Z"},
	{"1.5 Days ago", "2026-10-24T00:00:00Z"},
	{"yesterday 14:00", "2026-10-24T12:00:00Z"},
	{"yesterday at noon", "2026-10-24T10:00:00Z"},
	{"2:30 PM yesterday", "2026-10-24T12:30:00Z"},
	{"today 12am", "2026-10-24T22:00:00Z"},
	{"9:05", "2026-10-25T08:05:00Z"},
	{"9:05 utc", "2026-10-25T09:05:00Z"},
	{"01:59:59", "2026-10-24T23:59:59Z"},
	{"03:00", "2026-10-25T02:00:00Z"},
	{"2026-10-25 02:30+02", "2026-10-25T00:30:00Z"},
	{"2026-01-31", "2026-01-30T23:00:00Z"},
	{"2026/1/31 14:00", "2026-01-31T13:00:00Z"},
	{"31 Jan 2026 14:00 GMT", "2026-01-31T14:00:00Z"},
	{"March 1, 2026, 2pm", "2026-03-01T13:00:00Z"},
	{"2024-02-29t14:00:01.123456789z", "2024-02-29T14:00:01.123456789Z"},
	{"2026-01-31T14:00:00,5-05:30", "2026-01-31T19:30:00.5Z"},
	{"2026-01-31 14:00:00 +0100", "2026-01-31T13:00:00Z"},
	{"midnight", "2026-10-24T22:00:00Z"},
	{"Sat Jan 31 14:00:01 UTC 2026\n", "2026-01-31T14:00:01Z"},
	{"Sun Feb  1 02:00:01 PM UTC 2026", "2026-02-01T14:00:01Z"},
	{"Sat, 31 Jan 2026 14:00:01 +0100", "2026-01-31T13:00:01Z"},
	{"2026-01-31T14-02-57.651Z", "2026-01-31T14:02:57.651Z"},
	/* date */
	{"Sat Jan 31 14:00:01 CET 2026", "2026-01-31T13:00:01Z"},
	{"Sun Oct 25 02:30:00 CEST 2026", "2026-10-25T00:30:00Z"},
	{"Sun Oct 25 02:30:00 AM CET 2026", "2026-10-25T01:30:00Z"},
	{"Sat 31 Jan 2026 02:00:01 PM CET", "2026-01-31T13:00:01Z"},
	{"Sat 31 Jan 14:00:01 GMT 2026", "2026-01-31T14:00:01Z"},
	{"Sat Jan 31 14:00:01 -03 2026", "2026-01-31T17:00:01Z"},
	{"Sat Jan 31 14:00:01 +0545 2026", "2026-01-31T08:15:01Z"},
	{"2026-01-31T14+01:00", "2026-01-31T13:00:00Z"},
	{"2026-01-31T14-05:00", "2026-01-31T19:00:00Z"},
	{"2026-01-31T14:00-05:00", "2026-01-31T19:00:00Z"},
	{"2026-01-31 14:00:01.000000002+01:00", "2026-01-31T13:00:01.000000002Z"},
	{"1769868000.5", "2026-01-31T14:00:00.5Z"},
	/* ls and stat */
	{"Oct  4 17:30", "2026-10-04T15:30:00Z"},
	{" 4 Oct 17:30", "2026-10-04T15:30:00Z"},
	{"Dec 31 17:30", "2025-12-31T16:30:00Z"},
	{"Feb 29 17:30", "2024-02-29T16:30:00Z"},
	{"Jan  4  2026", "2026-01-03T23:00:00Z"},
	{"10-04 17:30", "2026-10-04T15:30:00Z"},
	{"2026-01-31 14:00:01.123456789 +0100", "2026-01-31T13:00:01.123456789Z"},
	/* git log */
	{"Sun Jan 4 17:30:07 2026 -0800", "2026-01-05T01:30:07Z"},
	{"Sun Jan 4 17:30:07 2026", "2026-01-04T16:30:07Z"},
	{"Sun, 4 Jan 2026 17:30:07 +0100", "2026-01-04T16:30:07Z"},
	{"Sun Oct 4 17:30", "2026-10-04T15:30:00Z"},
	{"1769868000", "2026-01-31T14:00:00Z"},
	{"1769868000 -0500", "2026-01-31T14:00:00Z"},
	/* protofs */
	{"undo-2026-01-31T14-02-57Z", "2026-01-31T14:02:57Z"},
	{"before-revert-2026-01-31T14-02-57.651Z", "2026-01-31T14:02:57.651Z"},
	{"undo-2026-01-31T14-02-57Z.000651", "2026-01-31T14:02:57.000651Z"},
	{"9:05 today", "2026-10-25T08:05:00Z"},
	{"9:05 CEST yesterday", "2026-10-24T07:05:00Z"},
	{"@86400.25", "1970-01-02T00:00:00.25Z"},
};

static const char *const refused[][2] = {
	{"2026-10-25 02:30", "twice"},
	{"2026-03-29 02:30", "does not exist"},
	{"01/02/2026", "ambiguous"},
	{"1.2.26", "ambiguous"},
	{"6m", "ambiguous"},
	{"1 month ago", "ambiguous"},
	{"20260131", "ambiguous"},
	{"2026013114", "ambiguous"},
	{"01-02 14:00", "ambiguous"},
	{"10-04", "ambiguous"},
	{"Sat Jan 31 14:00:01 CEST 2026", "not this machine's"},
	{"Sat Jan 32 14:00:01 2026 +0100", "not a valid"},
	{"Feb 30 14:00", "not a valid"},
	{"Feb 29 14:00 2026", "not a valid"},
	{"Jan 31 14:00 +0100 2026 +0200", "not a valid"},
	{"2026-01-31 14", "not a valid"},
	{"yesterday", "ambiguous"},
	{"Sat 14:00", "ambiguous"},
	{"Sat Jan 31 14:00:01 CST 2026", "ambiguous"},
	{"14:00 CST", "ambiguous"},
	{"", "not a valid"},
	{"2026-02-29", "not a valid"},
	{"2026-01-31T", "not a valid"},
	{"2026-01-32:00", "not a valid"},
	{"24:00", "not a valid"},
	{"13pm", "not a valid"},
	{"14:00 UTC+01", "not a valid"},
	{"in 10 minutes", "not a valid"},
	{"10 minutes hence", "not a valid"},
	{"99999999999999999 weeks", "not a valid"},
	{"@1769868000000", "not a valid"},
	{"9999-01-01", "not a valid"},
};

static uint64_t utc(const char *text)
{
	uint64_t ns = 0;

	ck_assert_int_eq(text_parse_time(text, &ns), 0);
	return ns;
}

START_TEST(a_spelling_is_understood)
{
	struct reterr err = {};
	uint64_t ns = 0;

	int r = time_spec_parse(accepted[_i][0], utc(NOW), &ns, &err);
	ck_assert_msg(r == 0 && ns == utc(accepted[_i][1]), "%s: %s", accepted[_i][0], err.text);
}
END_TEST

START_TEST(a_spelling_is_refused)
{
	struct reterr err = {};
	uint64_t ns;

	int r = time_spec_parse(refused[_i][0], utc(NOW), &ns, &err);
	ck_assert_msg(r < 0 && strstr(err.text, refused[_i][1]), "%s: %s", refused[_i][0],
		      err.text);
}
END_TEST

static const struct {
	const char *time;
	unsigned digits;
	const char *text;
} printed[] = {
	{"2026-01-31T14:00:01.999999999Z", 0, "2026-01-31 15:00:01"},
	{"2026-07-31T14:00:01.012999999Z", 3, "2026-07-31 16:00:01.012"},
	{"2026-10-24T23:59:59Z", 0, "2026-10-25 01:59:59"},
	{"2026-10-25T00:00:00Z", 0, "2026-10-25 02:00:00 +0200"},
	{"2026-10-25T01:59:59.000000001Z", 9, "2026-10-25 02:59:59.000000001 +0100"},
	{"2026-10-25T02:00:00Z", 1, "2026-10-25 03:00:00.0"},
};

START_TEST(a_printed_time_is_read_back)
{
	const uint64_t time_ns = utc(printed[_i].time);
	char text[TIME_SPEC_SIZE];
	uint64_t ns = 0;

	ck_assert_str_eq(time_spec_format(time_ns, printed[_i].digits, text), printed[_i].text);
	ck_assert_int_eq(
		time_spec_parse(time_spec_format(time_ns, 9, text), utc(NOW), &ns, nullptr), 0);
	ck_assert_uint_eq(ns, time_ns);
}
END_TEST

int main(void)
{
	if (setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1) < 0)
		return EXIT_FAILURE;
	TCase *tcase = tcase_create("time_spec");
	tcase_add_loop_test(tcase, a_spelling_is_understood, 0, (int)ARRAY_SIZE(accepted));
	tcase_add_loop_test(tcase, a_spelling_is_refused, 0, (int)ARRAY_SIZE(refused));
	tcase_add_loop_test(tcase, a_printed_time_is_read_back, 0, (int)ARRAY_SIZE(printed));
	Suite *suite = suite_create("codec/time_spec");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
