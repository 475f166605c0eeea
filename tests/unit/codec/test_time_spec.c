/* The spellings of --at, in Central European Time on the day that summer time ends. */
#include <check.h>
#include <stdlib.h>
#include <string.h>

#include "codec/text.h"
#include "codec/time_spec.h"

#define NOW "2026-10-25T12:00:00Z"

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
	{"@86400.25", "1970-01-02T00:00:00.25Z"},
};

static const char *const refused[][2] = {
	{"2026-10-25 02:30", "twice"},
	{"2026-03-29 02:30", "does not exist"},
	{"01/02/2026", "ambiguous"},
	{"1.2.26", "ambiguous"},
	{"6m", "ambiguous"},
	{"1 month ago", "ambiguous"},
	{"1769868000", "ambiguous"},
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
	struct reterr err = {0};
	uint64_t ns = 0;

	int r = time_spec_parse(accepted[_i][0], utc(NOW), &ns, &err);
	ck_assert_msg(r == 0 && ns == utc(accepted[_i][1]), "%s: %s", accepted[_i][0], err.text);
}
END_TEST

START_TEST(a_spelling_is_refused)
{
	struct reterr err = {0};
	uint64_t ns;

	int r = time_spec_parse(refused[_i][0], utc(NOW), &ns, &err);
	ck_assert_msg(r < 0 && strstr(err.text, refused[_i][1]), "%s: %s", refused[_i][0],
		      err.text);
}
END_TEST

int main(void)
{
	if (setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1) < 0)
		return EXIT_FAILURE;
	TCase *tcase = tcase_create("time_spec");
	tcase_add_loop_test(tcase, a_spelling_is_understood, 0, (int)ARRAY_SIZE(accepted));
	tcase_add_loop_test(tcase, a_spelling_is_refused, 0, (int)ARRAY_SIZE(refused));
	Suite *suite = suite_create("codec/time_spec");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
