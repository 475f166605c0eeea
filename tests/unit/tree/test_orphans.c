/* A tree that keeps its orphans for the other members of a cluster. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/tree.h"

static struct disk *disk;
static struct engine *engine;
static struct tree *tree;

static void open_member(bool keeps_orphans)
{
	engine = open_engine(disk, nullptr);
	tree = open_tree(engine, &(struct tree_options){.no_flusher = true,
							.member = true,
							.keeps_orphans = keeps_orphans});
}

static void set_up(void)
{
	disk = sim_disk_new(1);
	OK(engine_format(disk, nullptr, nullptr));
	open_member(true);
}

static void tear_down(void)
{
	close_tree_and_engine(tree, engine);
	disk_free(disk);
}

static uint64_t make(const char *name, uint32_t mode)
{
	struct tree_attr attr;

	OK(tree_make(tree, &(struct tree_new){.parent = TREE_TOP, .name = name, .mode = mode},
		     &attr));
	return attr.inode;
}

static bool exists(uint64_t inode)
{
	struct tree_attr attr;

	return tree_attr(tree, inode, &attr) == 0;
}

static size_t count_of(enum orphan_kind kind, size_t max)
{
	uint64_t inodes[8];
	size_t count;

	OK(tree_list_orphans(tree, kind, max, inodes, &count));
	return count;
}

START_TEST(each_way_to_lose_the_last_name_leaves_an_orphan)
{
	const uint64_t inodes[] = {make("file", S_IFREG), make("replaced", S_IFREG),
				   make("directory", S_IFDIR)};
	const uint64_t named = make("new", S_IFREG);

	OK(tree_unlink(tree, TREE_TOP, "file"));
	OK(tree_rename(tree, TREE_TOP, "new", TREE_TOP, "replaced", 0));
	OK(tree_rmdir(tree, TREE_TOP, "directory"));
	ck_assert_uint_eq(count_of(ORPHANS_CLOSED, 8), 3);
	ck_assert_uint_eq(count_of(ORPHANS_CLOSED, 2), 2);
	for (size_t i = 0; i < ARRAY_SIZE(inodes); i++) {
		ck_assert(exists(inodes[i]));
		OK(tree_free_orphan(tree, inodes[i]));
		OK(tree_free_orphan(tree, inodes[i]));
		ck_assert(!exists(inodes[i]));
	}
	OK(tree_free_orphan(tree, named));
	ck_assert(exists(named));
	ck_assert_uint_eq(count_of(ORPHANS_CLOSED, 8), 0);
}
END_TEST

START_TEST(an_open_orphan_is_not_freed_and_outlasts_its_close)
{
	const uint64_t inode = make("file", S_IFREG);

	OK(tree_hold(tree, inode));
	OK(tree_unlink(tree, TREE_TOP, "file"));
	OK(tree_free_orphan(tree, inode));
	ck_assert_uint_eq(count_of(ORPHANS_OPEN, 8), 1);
	ck_assert_uint_eq(count_of(ORPHANS_CLOSED, 8), 0);
	tree_release(tree, inode);
	ck_assert_uint_eq(count_of(ORPHANS_OPEN, 8), 0);
	ck_assert_uint_eq(count_of(ORPHANS_CLOSED, 8), 1);
}
END_TEST

START_TEST(only_a_writer_without_the_setting_deletes_them_at_once)
{
	const uint64_t inode = make("file", S_IFREG), other = make("other", S_IFREG);

	OK(tree_unlink(tree, TREE_TOP, "file"));
	tree_keep_orphans(tree, false);
	OK(tree_unlink(tree, TREE_TOP, "other"));
	ck_assert(!exists(other));
	for (int keeps = 1; keeps >= 0; keeps--) {
		close_tree_and_engine(tree, engine);
		open_member(keeps);
		ck_assert_int_eq(exists(inode), keeps);
	}
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("orphans");
	tcase_add_checked_fixture(tcase, set_up, tear_down);
	tcase_add_test(tcase, each_way_to_lose_the_last_name_leaves_an_orphan);
	tcase_add_test(tcase, an_open_orphan_is_not_freed_and_outlasts_its_close);
	tcase_add_test(tcase, only_a_writer_without_the_setting_deletes_them_at_once);
	Suite *suite = suite_create("tree/orphans");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
