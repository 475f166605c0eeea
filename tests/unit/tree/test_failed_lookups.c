/*
 * A failed lookup in the index is an error, and never means "absent". With a cold block cache each
 * block that is read needs an allocation, so failing the Nth allocation fails each read in turn.
 */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include "engine/disk.h"
#include "engine/engine.h"
#include "tests/lib/fault_alloc.h"
#include "tests/lib/tree_fixture.h"
#include "tree/tree.h"

constexpr int DEPTH = 400; /* enough inodes for several blocks */

static const struct tree_options options = {.no_flusher = true};
static struct disk *disk;
static struct engine *engine;
static struct tree *tree;
static uint64_t deepest;

static void setup(void)
{
	struct tree_new wanted = {.parent = TREE_TOP, .name = "d", .mode = S_IFDIR | 0700};
	struct tree_attr attr;

	ck_assert_int_eq(disk_memory_new((uint64_t)1 << 30, &disk), 0);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	engine = open_engine(disk, nullptr);
	tree = open_tree(engine, &options);
	ck_assert_int_eq(tree_adopt(tree, nullptr, 0), 0);
	for (int i = 0; i < DEPTH; i++) {
		ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
		deepest = wanted.parent = attr.inode;
	}
	ck_assert_int_eq(tree_checkpoint(tree, true), 0);
}

static void teardown(void)
{
	close_tree_and_engine(tree, engine);
	disk_free(disk);
}

/* OPERATION changes nothing, and returns either EXPECTED or the injected error. */
static void fail_each_read(int (*operation)(void), int expected)
{
	bool failed = true;

	ck_assert(fault_alloc_available());
	for (uint64_t n = 1; failed; n++) {
		ck_assert_int_eq(tree_close(tree, nullptr), 0);
		tree = open_tree(engine, &options);
		fault_alloc_fail(n);
		int r = operation();
		failed = fault_alloc_stop();
		if (!failed || r != -ENOMEM)
			ck_assert_int_eq(r, expected);
	}
}

static int move_below_itself(void)
{
	return tree_rename(tree, TREE_TOP, "d", deepest, "loop", 0);
}

START_TEST(a_directory_never_moves_below_itself)
{
	fail_each_read(move_below_itself, -EINVAL);
}
END_TEST

static int replace_missing_xattr(void)
{
	return tree_setxattr(tree, deepest, "user.missing", "", 0, XATTR_REPLACE);
}

START_TEST(a_missing_attribute_is_never_replaced)
{
	/* Scanning the memtable for this one allocates a batch. */
	ck_assert_int_eq(tree_setxattr(tree, deepest, "user.other", "", 0, 0), 0);
	ck_assert_int_eq(tree_sync(tree, deepest, nullptr, nullptr), 0);
	fail_each_read(replace_missing_xattr, -ENODATA);
}
END_TEST

static int import_and_look(void)
{
	const struct tree_adopted file = {.name = "deleted", .mode = 0600};
	struct tree_attr attr;

	int r = tree_has_space(tree) ? 0 : tree_adopt(tree, &file, 1);
	return r < 0 ? r : tree_lookup(tree, TREE_SPACE, file.name, &attr);
}

START_TEST(old_files_are_never_imported_twice)
{
	fail_each_read(import_and_look, -ENOENT);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("tree");
	TCase *tcase = tcase_create("failed lookups");
	tcase_set_timeout(tcase, 120);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, a_directory_never_moves_below_itself);
	tcase_add_test(tcase, a_missing_attribute_is_never_replaced);
	tcase_add_test(tcase, old_files_are_never_imported_twice);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
