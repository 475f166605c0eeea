/* The exit code of `protofs fsck` reflects the namespace check. */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "cmd/common/command.h"
#include "cmd/subcommand.h"
#include "engine/engine.h"
#include "store/store.h"
#include "tests/lib/temp_dir.h"
#include "tests/lib/tree_fixture.h"
#include "tests/unit/store/empty_store.h"
#include "tree/tree.h"

/* Returns the exit code for a store whose only file has MODE. All its checksums are valid. */
static int fsck_with_file(uint32_t mode)
{
	const struct tree_new file = {.parent = TREE_TOP, .name = "file", .mode = mode};
	char dir[TEMP_DIR_SIZE], path[2 * TEMP_DIR_SIZE], name[] = "protofs fsck";
	struct tree_attr attr;
	struct store store;
	struct tree *tree;

	temp_dir_make(dir);
	(void)snprintf(path, sizeof(path), "%s/store", dir);
	empty_store_make(path);
	ck_assert_int_eq(store_begin(path, nullptr, STORE_FOR_FILL, nullptr, &store), 0);
	tree = open_tree(store.engine, &(struct tree_options){});
	ck_assert_int_eq(tree_make(tree, &file, &attr), 0);
	ck_assert_int_eq(tree_close(tree, nullptr), 0);
	ck_assert_int_eq(store_end(&store, 0, nullptr), 0);
	int code = command_fsck.run(2, (char *[]){name, path, nullptr});
	temp_dir_remove(dir);
	return code;
}

START_TEST(an_inode_without_a_type_fails_the_check)
{
	ck_assert_int_eq(fsck_with_file(S_IFREG | 0644), 0);
	ck_assert_int_eq(fsck_with_file(0644), 1);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("fsck");
	TCase *cases = tcase_create("namespace");

	tcase_add_test(cases, an_inode_without_a_type_fails_the_check);
	suite_add_tcase(suite, cases);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
