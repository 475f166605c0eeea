/* The reasons of a volume's health, within what CSI and Kubernetes accept. */
#include <check.h>
#include <string.h>

#include "base/text/utf8.h"
#include "csi/volume/conditions.h"

START_TEST(test_statuses_and_names)
{
	struct conditions all = {};

	conditions_add(&all, "corrupt", "a");
	conditions_add(&all, "of_a_later_version", "b");
	ck_assert_ptr_null(conditions_inaccessible(&all));
	conditions_add(&all, "no_quorum", "c");
	ck_assert_ptr_eq(conditions_inaccessible(&all), &all.items[2]);
	ck_assert_int_eq(all.items[0].status, CSI__HEALTH_STATUS__DATA_LOSS);
	ck_assert_int_eq(all.items[1].status, CSI__HEALTH_STATUS__DEGRADED);
	ck_assert_str_eq(all.items[1].reason, "OfALaterVersion");
}
END_TEST

START_TEST(test_bounds)
{
	struct conditions all = {};
	char text[2 * RETERR_TEXT_SIZE] = {};

	memset(text, 'x', sizeof(text) - 1);
	text[1] = '\xff';
	memcpy(text + RETERR_TEXT_SIZE - 2, "é", sizeof("é"));
	for (int i = 0; i <= CONDITIONS_MAX; i++)
		conditions_add(&all, text, text);
	ck_assert_uint_eq(all.count, 16);
	ck_assert_uint_eq(strlen(all.items[0].reason), CONDITION_REASON_SIZE - 1);
	ck_assert_uint_eq(strlen(all.items[0].message), RETERR_TEXT_SIZE - 1);
	ck_assert(utf8_valid(slice_of_text(all.items[0].message), nullptr));
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("conditions");
	TCase *tests = tcase_create("all");
	tcase_add_test(tests, test_statuses_and_names);
	tcase_add_test(tests, test_bounds);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
