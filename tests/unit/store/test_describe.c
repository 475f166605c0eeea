/* A store's role follows from its files, and an error never passes for a role. */
#include <check.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/io.h"
#include "engine/meta/superblock.h"
#include "store/store.h"
#include "tests/lib/temp_dir.h"
#include "tests/unit/store/empty_store.h"

static char path[TEMP_DIR_SIZE];
static int directory;

static void setup(void)
{
	temp_dir_make(path);
	empty_store_make(path);
	directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

static void teardown(void)
{
	(void)close(directory);
	temp_dir_remove(path);
}

static int role(void)
{
	struct store_description description;

	const int r = store_describe_at(path, &description, nullptr);
	return r < 0 ? r : (int)description.role;
}

static void set_clone_bit(void)
{
	struct superblock superblock;
	struct store store;

	ck_assert_int_eq(store_begin(path, nullptr, STORE_FOR_DISK, nullptr, &store), 0);
	ck_assert_int_eq(superblock_read(store.disk, &superblock, nullptr), 0);
	superblock.flags |= SUPERBLOCK_CLONE;
	ck_assert_int_eq(superblock_write(store.disk, &superblock, nullptr), 0);
	store_abandon(&store);
}

START_TEST(the_journal_tells_a_released_store_from_a_clone)
{
	ck_assert_int_eq(role(), STORE_LOCAL);
	ck_assert_int_eq(io_replace_file(directory, "journal", "", 0, 0600), 0);
	ck_assert_int_eq(role(), STORE_OWNER);
	set_clone_bit();
	ck_assert_int_eq(role(), STORE_RELEASED);
	ck_assert_int_eq(unlinkat(directory, "journal", 0), 0);
	ck_assert_int_eq(role(), STORE_CLONE);
}
END_TEST

START_TEST(either_file_makes_a_member)
{
	ck_assert_int_eq(mkdirat(directory, "cluster", 0700), 0);
	ck_assert_int_eq(role(), STORE_LOCAL);
	ck_assert_int_eq(mknodat(directory, _i ? "cluster/committed" : "cluster/member.conf",
				 S_IFREG | 0600, 0),
			 0);
	ck_assert_int_eq(role(), STORE_MEMBER);
}
END_TEST

/* Unlike EACCES, ELOOP also stops root. */
START_TEST(a_failed_lookup_is_an_error)
{
	const char *name = _i ? "journal" : "cluster";

	ck_assert_int_eq(symlinkat(name, directory, name), 0);
	ck_assert_int_eq(role(), -ELOOP);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("describe");
	TCase *cases = tcase_create("roles");

	tcase_add_checked_fixture(cases, setup, teardown);
	tcase_add_test(cases, the_journal_tells_a_released_store_from_a_clone);
	tcase_add_loop_test(cases, either_file_makes_a_member, 0, 2);
	tcase_add_loop_test(cases, a_failed_lookup_is_an_error, 0, 2);
	suite_add_tcase(suite, cases);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
