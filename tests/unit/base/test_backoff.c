/* The pauses of an exponential backoff. */
#include <check.h>
#include <limits.h>

#include "base/attr.h"
#include "base/thread/backoff.h"

START_TEST(test_doubles_up_to_the_maximum)
{
	static const uint64_t expected[] = {0, 3, 6, 12, 24, 25, 25};

	for (unsigned i = 0; i + 1 < ARRAY_SIZE(expected); i++) {
		ck_assert_uint_eq(backoff_next(expected[i], 3, 25), expected[i + 1]);
		ck_assert_uint_eq(backoff_after(i, 3, 25), expected[i]);
	}
}
END_TEST

START_TEST(test_never_exceeds_the_maximum)
{
	ck_assert_uint_eq(backoff_next(0, 100, 10), 10);
	ck_assert_uint_eq(backoff_next(1000, 1, 10), 10);
	ck_assert_uint_eq(backoff_next(UINT64_C(1) << 63, 1, UINT64_MAX), UINT64_MAX);
	ck_assert_uint_eq(backoff_after(UINT_MAX, 1, UINT64_MAX), UINT64_MAX);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("backoff");
	TCase *tests = tcase_create("all");
	tcase_set_timeout(tests, 60);
	tcase_add_test(tests, test_doubles_up_to_the_maximum);
	tcase_add_test(tests, test_never_exceeds_the_maximum);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
