/* The rules of the directories of records, and what snapshots hold of them. */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/engine.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/records/nested.h"
#include "tree/snapshot/snapshot_atoms.h"

constexpr int LINKS = 2000; /* more than a scan reads at once */

static struct disk *disk;
static struct engine *engine;
static struct tree *tree;

static void setup(void)
{
	disk = sim_disk_new(1);
	OK(engine_format(disk, nullptr, nullptr));
	engine = open_engine(disk, nullptr);
	tree = open_idle_tree(engine);
}

static void teardown(void)
{
	close_tree_and_engine(tree, engine);
	disk_free(disk);
}

static uint64_t make(uint64_t parent, const char *name, const char *target)
{
	const struct tree_new wanted = {.parent = parent,
					.name = name,
					.mode = target ? S_IFLNK : S_IFDIR,
					.target = target};
	struct tree_attr made;

	OK(tree_make(tree, &wanted, &made));
	return made.inode;
}

static void check_target(const char *path, const char *wanted)
{
	CLEANUP(buf_done) struct buf target = {.max = 100};
	struct tree_attr link;

	OK(nested_lookup(tree, path, &link));
	OK(tree_readlink(tree, link.inode, &target));
	ck_assert(slice_is_text(buf_slice(&target), wanted));
	ck_assert_uint_eq(link.size, target.size);
}

static int64_t top_ctime(void)
{
	struct tree_attr top;

	OK(tree_attr(tree, TREE_NAMES, &top));
	return top.ctime_ns;
}

START_TEST(a_rename_adjusts_links_and_refuses_directories)
{
	const uint64_t a = make(TREE_NAMES, "a", nullptr), b = make(a, "b", nullptr);

	(void)make(TREE_NAMES, "x", "../x/0");
	(void)make(a, "y", "../../y/0");
	OK(tree_rename(tree, TREE_NAMES, "x", b, "x", 0));
	check_target("a/b/x", "../../../x/0");
	const int64_t before = top_ctime();
	OK(tree_rename(tree, a, "y", b, "x", RENAME_EXCHANGE));
	check_target("a/b/x", "../../../y/0");
	check_target("a/y", "../../x/0");
	ck_assert_int_ne(top_ctime(), before);
	ck_assert_int_eq(tree_rename(tree, a, "b", a, "c", 0), -EXDEV);
	ck_assert_int_eq(tree_rename(tree, a, "y", a, "b", RENAME_EXCHANGE), -EXDEV);
}
END_TEST

START_TEST(every_name_in_a_directory_has_a_path)
{
	const int length = _i ? TREE_NAME_MAX : 1;
	char name[TREE_NAME_MAX + 1], path[NESTED_PATH_SIZE];
	struct tree_new wanted = {.parent = TREE_NAMES, .name = name, .mode = S_IFDIR};
	struct tree_attr made;
	int depth = 0, r;

	(void)snprintf(name, sizeof(name), "%0*d", length, 0);
	for (; (r = tree_make(tree, &wanted, &made)) == 0; depth++)
		wanted.parent = made.inode;
	ck_assert_int_eq(r, -ENAMETOOLONG);
	ck_assert_int_eq(depth, _i ? 3 : NESTED_DEPTH_MAX);
	(void)snprintf(name, sizeof(name), "%0*d", TREE_NAME_MAX, 0);
	ck_assert_int_eq(nested_path(tree, wanted.parent, name, path), depth);
}
END_TEST

START_TEST(a_replay_continues_the_inode_numbers)
{
	const uint64_t directory = make(TREE_NAMES, "a", nullptr);
	uint64_t next = 0;

	OK(tree_sync(tree, TREE_TOP, nullptr, nullptr));
	OK(tree_close(tree, nullptr));
	tree = open_idle_tree(engine);
	ck_assert_uint_eq(make(TREE_TOP, "file", "x"), directory - TREE_NESTED + 1);
	const uint64_t second = make(directory, "b", nullptr);
	OK(tree_rmdir(tree, directory, "b"));
	OK(nested_next(tree, TREE_NAMES, &next));
	ck_assert_uint_eq(next, directory);
	OK(nested_next(tree, directory, &next));
	ck_assert_uint_eq(next, 0);
	OK(nested_list(tree, second, 0, nullptr, nullptr));
}
END_TEST

struct held {
	bool seen[LINKS];
	bool removes; /* the directory, when the scan has begun */
};

static void remove_and_compact(void)
{
	OK(tree_rmdir(tree, TREE_NAMES, "a"));
	OK(tree_checkpoint(tree, true));
}

static int note_held(void *arg, const struct tree_held *name)
{
	struct held *held = arg;

	if (!name->name)
		return 0;
	held->seen[strtoul(name->name, nullptr, 10)] = true;
	if (held->removes)
		remove_and_compact();
	held->removes = false;
	return 0;
}

START_TEST(a_snapshot_holds_the_names_of_a_removed_directory)
{
	const uint64_t directory = make(TREE_NAMES, "a", nullptr);
	struct held held = {.removes = _i};
	struct tree_snapshot snapshot;
	char name[16];

	for (unsigned i = 0; i < LINKS; i++) {
		(void)snprintf(name, sizeof(name), "%u", i);
		(void)make(directory, name, "../../x/0");
	}
	OK(tree_snapshot_make(tree, "before", &snapshot));
	for (unsigned i = 0; i < LINKS; i++) {
		(void)snprintf(name, sizeof(name), "%u", i);
		OK(tree_unlink(tree, directory, name));
	}
	if (!held.removes)
		remove_and_compact();
	OK(tree_snapshots_held(tree, note_held, &held));
	for (unsigned i = 0; i < LINKS; i++)
		ck_assert_msg(held.seen[i], "name %u is not held", i);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("nested");
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_set_timeout(tcase, 120);
	tcase_add_test(tcase, a_rename_adjusts_links_and_refuses_directories);
	tcase_add_loop_test(tcase, every_name_in_a_directory_has_a_path, 0, 2);
	tcase_add_test(tcase, a_replay_continues_the_inode_numbers);
	tcase_add_loop_test(tcase, a_snapshot_holds_the_names_of_a_removed_directory, 0, 2);
	Suite *suite = suite_create("tree/nested");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
