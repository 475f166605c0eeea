/* A file that moves between two lookups of one caller gets an alias, whoever else looks up names. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "fs/core/core.h"
#include "fs/shared/client.h"
#include "fs/shared/moves.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/tree_fixture.h"

constexpr pid_t MOVER = 7;
constexpr pid_t OTHER_NAMESPACE = 0;

static struct disk *disk;
static struct engine *engine;
static struct tree *tree;
static struct fs fs;

static uint64_t make_file(const char *name)
{
	struct tree_attr attr;

	OK(tree_make(tree,
		     &(struct tree_new){.parent = TREE_TOP, .name = name, .mode = S_IFREG | 0644},
		     &attr));
	return attr.inode;
}

static void set_up(void)
{
	disk = sim_disk_new(1);
	OK(engine_format(disk, nullptr, nullptr));
	engine = open_engine(disk, nullptr);
	tree = open_idle_tree(engine);
	fs.states[FS_MODULE_TREE] = tree;
	OK(client_new(&fs.client));
	OK(moves_new(&fs.moves));
}

static void tear_down(void)
{
	moves_free(fs.moves);
	client_free(fs.client);
	close_tree_and_engine(tree, engine);
	disk_free(disk);
}

static bool gets_alias(pid_t pid, const char *name)
{
	const struct fs_request request = {.fs = &fs, .id = NODE_TOP, .pid = pid};
	struct tree_attr attr;

	OK(tree_lookup(tree, TREE_TOP, name, &attr));
	struct entry entry = {.id = node_of_tree(attr.inode), .attr.st_mode = attr.mode};
	OK(moves_look_up(&request, name, &entry));
	return entry.id & NODE_ALIAS;
}

static void move_elsewhere(void)
{
	OK(tree_rename(tree, TREE_TOP, "from", TREE_TOP, "to", 0));
}

START_TEST(threads_with_congruent_pids_do_not_share_a_lookup)
{
	(void)make_file("from");
	(void)make_file("other");
	ck_assert(!gets_alias(MOVER, "from"));
	for (pid_t i = 1; i < MOVES_CALLERS_MAX; i++)
		ck_assert(!gets_alias(MOVER + i * MOVES_CALLERS_MAX, "other"));
	move_elsewhere();
	ck_assert(gets_alias(MOVER, "to"));
}
END_TEST

START_TEST(a_new_thread_replaces_the_least_recently_active)
{
	(void)make_file("from");
	(void)make_file("other");
	for (pid_t pid = MOVER + 1; pid < 3 * MOVES_CALLERS_MAX; pid++) {
		ck_assert(!gets_alias(MOVER, "from"));
		ck_assert(!gets_alias(pid, "other"));
	}
	move_elsewhere();
	ck_assert(!gets_alias(MOVER + 1, "to")); /* it has inherited no lookup */
	ck_assert(gets_alias(MOVER, "to"));
}
END_TEST

START_TEST(callers_without_a_pid_are_told_apart_by_the_file)
{
	const uint64_t inode = make_file("from");

	(void)make_file("other");
	ck_assert(!gets_alias(OTHER_NAMESPACE, "from"));
	ck_assert(!gets_alias(OTHER_NAMESPACE, "other"));
	ck_assert(!gets_alias((pid_t)inode, "other"));
	move_elsewhere();
	ck_assert(gets_alias(OTHER_NAMESPACE, "to"));
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("moves");
	TCase *tests = tcase_create("moves");
	tcase_set_timeout(tests, 60);
	tcase_add_checked_fixture(tests, set_up, tear_down);
	tcase_add_test(tests, threads_with_congruent_pids_do_not_share_a_lookup);
	tcase_add_test(tests, a_new_thread_replaces_the_least_recently_active);
	tcase_add_test(tests, callers_without_a_pid_are_told_apart_by_the_file);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	const int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
