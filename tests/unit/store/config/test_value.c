/* Numbers with units, in all the forms that people type, and what a refusal says. */
#include <check.h>
#include <errno.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/attr.h"
#include "store/config/value.h"

constexpr uint64_t K = 1024;
constexpr uint64_t HOUR = 3600000;

static const struct {
	enum value_unit unit;
	const char *text;
	uint64_t value;
} taken[] = {
	{VALUE_COUNT, "0", 0},
	{VALUE_COUNT, "18446744073709551615", UINT64_MAX},

	{VALUE_SIZE, "4096", 4 * K},
	{VALUE_SIZE, "4096B", 4 * K},
	{VALUE_SIZE, "5M", 5 * K *K},
	{VALUE_SIZE, "5m", 5 * K *K},
	{VALUE_SIZE, "64KB", 64 * K},
	{VALUE_SIZE, "64KiB", 64 * K},
	{VALUE_SIZE, "64Ki", 64 * K},
	{VALUE_SIZE, "50 GB", 50 * K *K *K},
	{VALUE_SIZE, "50gb", 50 * K *K *K},
	{VALUE_SIZE, "1.5G", 3 * K *K *K / 2},
	{VALUE_SIZE, "0.25 KiB", 256},
	{VALUE_SIZE, "16777215T", 16777215 * K *K *K *K},

	{VALUE_RATE, "10M", 10 * K *K},
	{VALUE_RATE, "10 MB/s", 10 * K *K},

	{VALUE_TIME, "500ms", 500},
	{VALUE_TIME, "30s", 30000},
	{VALUE_TIME, "30 sec", 30000},
	{VALUE_TIME, "30S", 30000},
	{VALUE_TIME, "2m", 120000},
	{VALUE_TIME, "2min", 120000},
	{VALUE_TIME, "1.5h", 3 * HOUR / 2},
	{VALUE_TIMEOUT, "60", 60000},
	{VALUE_TIMEOUT, "0", 0},
	{VALUE_AGE, "12h", 12 * HOUR},
	{VALUE_AGE, "30d", 30 * 24 * HOUR},
	{VALUE_AGE, "7days", 7 * 24 * HOUR},
	{VALUE_AGE, "1 Week", 7 * 24 * HOUR},
	{VALUE_PERIOD, "120 minutes", 2 * HOUR},
	{VALUE_TIMEOUT, "2hrs", 2 * HOUR},
	{VALUE_AGE, "2w", 14 * 24 * HOUR},
	{VALUE_AGE, "6min", HOUR / 10},
	{VALUE_AGE, "6m", HOUR / 10},
};

START_TEST(values_are_parsed)
{
	struct reterr err = {};
	uint64_t value = 77;
	int r = value_read(taken[_i].unit, taken[_i].text, 0, UINT64_MAX, &value, &err);
	ck_assert_msg(r == 0, "%s: %s", taken[_i].text, err.text);
	ck_assert_uint_eq(value, taken[_i].value);
}
END_TEST

START_TEST(a_time_without_its_unit_is_reported)
{
	struct reterr err = {};
	uint64_t value;
	ck_assert_int_eq(value_read(VALUE_TIME, "60", 1, UINT64_MAX, &value, &err), 1);
	ck_assert_uint_eq(value, 60);
}
END_TEST

static const struct {
	enum value_unit unit;
	const char *text;
	const char *says; /* the form that is taken */
} refused[] = {
	{VALUE_COUNT, "", "not a number from 10 to 20971520"},
	{VALUE_COUNT, "9", "not a number from 10 to 20971520"},
	{VALUE_COUNT, "0x10", "not a number"},
	{VALUE_COUNT, "1e3", "not a number"},

	{VALUE_SIZE, "", "such as 500M or 1.5G"},
	{VALUE_SIZE, "M", "such as 500M"},
	{VALUE_SIZE, "-1", "such as 500M"},
	{VALUE_SIZE, "+1", "such as 500M"},
	{VALUE_SIZE, "1,5G", "such as 500M"},
	{VALUE_SIZE, "1.234G", "such as 500M"}, /* a thousand to some */
	{VALUE_SIZE, "1.G", "such as 500M"},
	{VALUE_SIZE, "11.5", "such as 500M"}, /* half a byte */
	{VALUE_SIZE, "5MM", "such as 500M"},
	{VALUE_SIZE, "5iB", "such as 500M"},
	{VALUE_SIZE, "5 ", "such as 500M"},
	{VALUE_SIZE, "5\x0b", "such as 500M"}, /* 'K' without the bit that makes it a letter */
	{VALUE_SIZE, "1G", "from 10 to 20M"},
	{VALUE_SIZE, "16777216T", "from 10 to 20M"},
	{VALUE_SIZE, "18446744073709551616", "from 10 to 20M"},

	{VALUE_RATE, "10Mb", "bytes per second"}, /* bits, to most */
	{VALUE_RATE, "10Mbit/s", "bytes per second"},

	{VALUE_TIME, "soon", "such as 500ms or 30s"},
	{VALUE_TIME, "s", "such as 500ms"},
	{VALUE_TIME, "1y", "such as 500ms"},
	{VALUE_TIME, "1M", "such as 500ms"},
	{VALUE_TIME, "-1s", "such as 500ms"},
	{VALUE_TIME, "1d", "from 10ms to 20971520ms"},
	{VALUE_TIME, "99999999999999999w", "from 10ms"},
	{VALUE_AGE, "30", "such as 12h or 30d"},
	{VALUE_AGE, "6M", "such as 12h or 30d"},
};

START_TEST(a_refusal_lists_the_valid_values)
{
	struct reterr err = {};
	uint64_t value = 77;
	int r = value_read(refused[_i].unit, refused[_i].text, 10, 20 * K * K, &value, &err);
	ck_assert_int_eq(r, -EINVAL);
	ck_assert_uint_eq(value, 77);
	ck_assert_msg(strstr(err.text, refused[_i].says), "%s", err.text);
	ck_assert_msg(strstr(err.text, refused[_i].text), "%s", err.text);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("value");
	tcase_add_loop_test(tcase, values_are_parsed, 0, (int)ARRAY_SIZE(taken));
	tcase_add_test(tcase, a_time_without_its_unit_is_reported);
	tcase_add_loop_test(tcase, a_refusal_lists_the_valid_values, 0, (int)ARRAY_SIZE(refused));
	Suite *suite = suite_create("cmd/value");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
