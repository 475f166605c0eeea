/* Where a store may be built: what could only fail at the end is refused at the beginning. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/attr.h"
#include "store/attach/create.h"
#include "store/attach/destination.h"
#include "store/store.h"
#include "tests/lib/temp_dir.h"

static char top[TEMP_DIR_SIZE];

static void enter_new_directory(void)
{
	temp_dir_make(top);
	ck_assert_int_eq(chdir(top), 0);
	ck_assert_int_eq(mkdir("empty", 0700), 0);
	ck_assert_int_eq(symlink("empty", "link"), 0);
	ck_assert_int_eq(symlink("nothing", "dangling"), 0);
}

static void remove_directory(void)
{
	temp_dir_remove(top);
}

static const struct {
	const char *name;
	int result;
} places[] = {
	{"new", 0},          {"new/", 0},
	{"empty", 0},        {"empty//", 0},
	{"link", -EBUSY},    {"link/", -EBUSY},
	{"link/new", 0},     {"dangling", -EBUSY},
	{"empty/.", -EBUSY}, {"empty/..", -EBUSY},
	{".", -EBUSY},       {"/proc", -EBUSY},
	{"/", -EBUSY},       {"/dev/null/x", -ENOTDIR},
	{"/proc/", -EBUSY},  {"/usr", -ENOTEMPTY},
	{"mem:", -EINVAL},
};

START_TEST(only_a_name_that_a_store_can_take)
{
	struct reterr err = {};

	int r = destination_check(places[_i].name, &err);
	ck_assert_msg(r == places[_i].result, "'%s': %d, %s", places[_i].name, r, err.text);
}
END_TEST

/* Another user may have created the directory since the check, and could write to it later. */
START_TEST(a_store_is_built_in_a_directory_of_its_own)
{
	struct settings none = {};
	const struct store_recipe recipe = {.settings = &none};
	struct destination to;

	ck_assert_int_eq(destination_open("empty", &to, nullptr), 0);
	ck_assert_int_eq(mkdir(to.partial, 0700), 0);
	ck_assert_int_eq(store_create(&recipe, &to, nullptr), -EEXIST);
	ck_assert_int_eq(rmdir(to.partial), 0);
	ck_assert_int_eq(store_create(&recipe, &to, nullptr), 0);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("destination");
	tcase_add_checked_fixture(tcase, enter_new_directory, remove_directory);
	tcase_add_loop_test(tcase, only_a_name_that_a_store_can_take, 0, (int)ARRAY_SIZE(places));
	tcase_add_test(tcase, a_store_is_built_in_a_directory_of_its_own);
	Suite *suite = suite_create("store/destination");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
