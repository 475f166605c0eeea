/* An error carries its message, shortened to fit, and always its advice. */
#include <check.h>
#include <errno.h>
#include <string.h>

#include "base/model/remedy.h"
#include "base/reterr.h"

START_TEST(test_set)
{
	struct reterr err = {};
	ck_assert_int_eq(reterr_set(&err, -EIO, "part %d of %s", 3, "it"), -EIO);
	ck_assert_int_eq(err.code, -EIO);
	ck_assert_str_eq(err.text, "part 3 of it");
	ck_assert_int_eq(reterr_set(&err, -EROFS, "later"), -EROFS);
	ck_assert_str_eq(err.text, "later");
}
END_TEST

START_TEST(test_null_reterr)
{
	ck_assert_int_eq(reterr_set(nullptr, -ENOSPC, "%s", "x"), -ENOSPC);
}
END_TEST

START_TEST(test_long_text)
{
	struct reterr err = {};
	char text[2 * RETERR_TEXT_SIZE];
	memset(text, 'x', sizeof(text));
	text[sizeof(text) - 1] = '\0';
	ck_assert_int_eq(reterr_set(&err, -EIO, "%s", text), -EIO);
	ck_assert_uint_eq(strlen(err.text), RETERR_TEXT_SIZE - 1);
}
END_TEST

static bool ends_with(const struct reterr *err, const char *text)
{
	return strlen(err->text) >= strlen(text) &&
	       strcmp(err->text + strlen(err->text) - strlen(text), text) == 0;
}

START_TEST(test_each_remedy_survives_any_context)
{
	const enum remedy remedy = (enum remedy)(_i / REMEDY_ROLES);
	const enum remedy_role role = (enum remedy_role)(_i % REMEDY_ROLES);
	const char *advice = remedy_text(remedy, role);
	struct reterr err;

	ck_assert(strlen(advice) > 0 && strlen(advice) < RETERR_ADVICE_MAX);
	ck_assert_int_eq(remedy_add(&err, reterr_set(&err, -EIO, "cause"), remedy), -EIO);
	reterr_wrap(&err, "step %d: ", 1);
	remedy_adapt(&err, role);
	ck_assert_uint_eq(strlen(err.text), strlen("step 1: cause. ") + strlen(advice));
	for (int width = 1; width < 5000; width += width / 8 + 1) {
		(void)reterr_set(&err, -EIO, "cannot open %0*d: %s", width, 0, err.text);
		ck_assert(ends_with(&err, advice) && strncmp(err.text, "cannot open ", 12) == 0);
	}
}
END_TEST

START_TEST(test_each_role_has_its_wording)
{
	ck_assert_ptr_nonnull(strstr(remedy_text(REMEDY_TAKE_BACK, REMEDY_MEMBER), "the leader"));
	ck_assert_ptr_null(strstr(remedy_text(REMEDY_REFILL, REMEDY_CLONE), "attach-bucket"));
	ck_assert_str_eq(remedy_text(REMEDY_REPAIR_STORE, REMEDY_CLONE),
			 remedy_text(REMEDY_REPAIR_STORE, REMEDY_OWNER));
}
END_TEST

START_TEST(test_wrapping_never_shortens)
{
	struct reterr err;

	(void)reterr_set(&err, -EIO, "%0*d", RETERR_TEXT_SIZE - 4, 7);
	reterr_wrap(&err, "ab: ");
	ck_assert(err.text[0] == '0');
	reterr_wrap(&err, "a: ");
	ck_assert(err.text[0] == 'a' && ends_with(&err, "07"));
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("reterr");
	TCase *tests = tcase_create("all");
	tcase_add_test(tests, test_set);
	tcase_add_test(tests, test_null_reterr);
	tcase_add_test(tests, test_long_text);
	tcase_add_loop_test(tests, test_each_remedy_survives_any_context, REMEDY_ROLES,
			    (int)REMEDIES * REMEDY_ROLES);
	tcase_add_test(tests, test_each_role_has_its_wording);
	tcase_add_test(tests, test_wrapping_never_shortens);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
