/* The census's files tell an error from a file that is absent. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cloud/upload/census_file.h"

START_TEST(an_error_is_not_an_absent_file)
{
	char path[] = "/tmp/protofs-census-XXXXXX";

	ck_assert_ptr_nonnull(mkdtemp(path));
	ck_assert_int_eq(chdir(path), 0);
	ck_assert_int_eq(census_file_remove(nullptr, nullptr), 0);
	ck_assert_int_eq(census_file_remove(path, nullptr), 0);
	ck_assert_int_eq(mkdir("cloud.audit", 0700), 0);
	ck_assert_int_eq(census_file_remove(path, nullptr), -EISDIR);
	ck_assert_int_eq(rmdir("cloud.audit"), 0);

	ck_assert_int_eq(census_file_owes_sweep(nullptr, nullptr), 0);
	for (int owed = 1; owed >= 0; owed--) {
		(void)unlink("cloud.sweep");
		ck_assert_int_eq(symlink("cloud.sweep", "cloud.sweep"), 0);
		ck_assert_int_eq(census_file_owes_sweep(path, nullptr), -ELOOP);
		ck_assert_int_eq(census_file_set_sweep(path, owed, nullptr), 0);
		ck_assert_int_eq(census_file_owes_sweep(path, nullptr), owed);
	}
	ck_assert_int_eq(rmdir(path), 0);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("census_file");
	TCase *tests = tcase_create("all");
	tcase_set_timeout(tests, 60);
	tcase_add_test(tests, an_error_is_not_an_absent_file);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
