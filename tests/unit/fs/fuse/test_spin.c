/* Spinning resumes soon after a rare failure, and seldom on a busy machine. */
#include <check.h>
#include <stdlib.h>

#include "fs/fuse/spin.h"

constexpr int MS = 1000000;

/* Spinning fails AFTER_MS after it has resumed. Returns the pause in ms. */
static int64_t fail_after(struct spin *spin, int64_t after_ms)
{
	const int64_t ns = atomic_load(&spin->paused_until_ns) + after_ms * MS;

	spin_pause(spin, ns);
	return (atomic_load(&spin->paused_until_ns) - ns) / MS;
}

START_TEST(the_pause_grows_only_while_spinning_fails_at_once)
{
	static const int64_t busy_ms[] = {20, 40, 80, 160, 320, 640, 1000, 1000};
	struct spin spin = {};

	ck_assert_int_eq(fail_after(&spin, 100), 10);
	ck_assert_int_eq(fail_after(&spin, 100), 10);
	for (size_t i = 0; i < sizeof(busy_ms) / sizeof(*busy_ms); i++)
		ck_assert_int_eq(fail_after(&spin, 3), busy_ms[i]);
	ck_assert_int_eq(fail_after(&spin, 100), 10);
}
END_TEST

START_TEST(a_failure_during_a_pause_does_not_lengthen_it)
{
	struct spin spin = {};

	ck_assert_int_eq(fail_after(&spin, 100), 10);
	ck_assert_int_eq(fail_after(&spin, -9), 9);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("spin");
	tcase_add_test(tcase, the_pause_grows_only_while_spinning_fails_at_once);
	tcase_add_test(tcase, a_failure_during_a_pause_does_not_lengthen_it);
	Suite *suite = suite_create("spin");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
