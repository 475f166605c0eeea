/* store_plan(): how a store is opened, by purpose and role. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>

#include "engine/engine.h"
#include "store/store.h"

/* A letter for each enum store_role: read-only, writer, follower, or refused. */
static const struct {
	enum store_purpose purpose;
	enum store_cloud_use use;
	const char *by_role;
} rows[] = {
	{STORE_FOR_READ, STORE_CLOUD_READ, "rrrrr"},
	{STORE_FOR_WRITE, STORE_CLOUD_READ, "ww---"},
	{STORE_FOR_UPLOAD, STORE_CLOUD_UPLOAD, "ww---"},
	{STORE_FOR_FETCH, STORE_CLOUD_LOOK, "wwffw"},
	{STORE_FOR_CREATE, STORE_CLOUD_CLAIM, "ww"},
	{STORE_FOR_RESTORE, STORE_CLOUD_RESTORE, "ww---"},
};

START_TEST(each_purpose_in_each_role)
{
	for (enum store_role role = 0; rows[_i].by_role[role]; role++) {
		const char wanted = rows[_i].by_role[role];
		struct engine_options options;
		enum store_cloud_use use;
		struct reterr err = {};

		const int r = store_plan(rows[_i].purpose, role, &options, &use, &err);
		ck_assert_int_eq(r, wanted == '-' ? -EROFS : 0);
		ck_assert_int_eq(strstr(err.text, "--claim") != nullptr,
				 r < 0 && role != STORE_MEMBER);
		ck_assert_int_eq(options.read_only, wanted == 'r');
		ck_assert_int_eq(options.member, wanted == 'f' ? ENGINE_FOLLOWER : ENGINE_ALONE);
		ck_assert_int_eq(use, rows[_i].use);
		ck_assert(!options.take_over);
	}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("plan");
	TCase *cases = tcase_create("roles");

	tcase_add_loop_test(cases, each_purpose_in_each_role, 0, ARRAY_SIZE(rows));
	suite_add_tcase(suite, cases);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
