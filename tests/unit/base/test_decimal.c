/* Decimal numbers: what is taken, and what is left behind. */
#include <check.h>
#include <errno.h>

#include "base/attr.h"
#include "base/text/decimal.h"

START_TEST(test_take)
{
	const char *text = "0042-18446744073709551616";
	uint64_t value;

	ck_assert_int_eq(decimal_take_digits(&text, &value), 0);
	ck_assert_uint_eq(value, 42);
	ck_assert_int_eq(decimal_take_digits(&text, &value), -EINVAL);
	text++;
	ck_assert_int_eq(decimal_take_digits(&text, &value), -ERANGE);
	ck_assert_str_eq(text, "18446744073709551616");
	ck_assert_uint_eq(value, 42);
}
END_TEST

START_TEST(test_parse)
{
	static const char *const bad[] = {"", " 1", "1 ", "+1", "-1", "0x1", "1.0"};
	uint64_t value;

	ck_assert_int_eq(decimal_parse_digits("18446744073709551615", &value), 0);
	for (size_t i = 0; i < ARRAY_SIZE(bad); i++)
		ck_assert_int_eq(decimal_parse_digits(bad[i], &value), -EINVAL);
	ck_assert_uint_eq(value, UINT64_MAX);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("digits");
	TCase *tests = tcase_create("all");
	tcase_add_test(tests, test_take);
	tcase_add_test(tests, test_parse);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
