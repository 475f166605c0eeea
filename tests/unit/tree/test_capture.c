/* A capture keeps its names and data, whatever happens to the tree. */
#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/engine.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/capture.h"
#include "tree/hidden.h"

constexpr int ROUNDS = 12;
constexpr int FILE_SIZE = 300 << 10;

static struct disk *disk;
static struct engine *engine;
static struct tree *tree;
static struct tree_attr file;

static void setup(void)
{
	const struct tree_new wanted = {.parent = TREE_SPACE, .name = "file", .mode = S_IFREG};

	disk = sim_disk_new(1);
	OK(engine_format(disk, nullptr, nullptr));
	engine = open_engine(disk, nullptr);
	tree = open_idle_tree(engine);
	OK(tree_make(tree, &wanted, &file));
}

static void teardown(void)
{
	ck_assert_uint_eq(engine_pinned_size(engine), 0);
	close_tree_and_engine(tree, engine);
	disk_free(disk);
}

/* Fills the file with LETTER, and then points the name to it. */
static void change(char letter)
{
	static uint8_t bytes[FILE_SIZE];
	const char target[] = {letter, '\0'};
	const struct tree_new link = {
		.parent = TREE_NAMES, .name = "new", .mode = S_IFLNK, .target = target};

	memset(bytes, letter, sizeof(bytes));
	OK(tree_write(tree, file.inode, bytes, sizeof(bytes), 0, 0));
	OK(tree_flush(tree));
	OK(tree_make(tree, &link, &(struct tree_attr){}));
	OK(tree_rename(tree, TREE_NAMES, "new", TREE_NAMES, "name", 0));
	if (letter % 4 == 1)
		OK(tree_checkpoint(tree, true));
	if (letter % 4 == 0)
		OK(tree_collect_all(tree));
}

static bool note_inode(void *arg, const char *name, uint64_t inode, uint32_t, uint64_t)
{
	if (strcmp(name, "name") == 0)
		*(uint64_t *)arg = inode;
	return true;
}

static int letter_of_name(struct tree *state)
{
	CLEANUP(buf_done) struct buf target = {.max = 16};
	struct tree_attr attr;
	uint64_t listed = 0;

	OK(tree_list(state, TREE_NAMES, 0, note_inode, &listed));
	OK(tree_lookup(state, TREE_NAMES, "name", &attr));
	ck_assert_uint_eq(listed, attr.inode);
	OK(tree_readlink(state, attr.inode, &target));
	return target.data[0];
}

static int letter_of_file(struct tree *state)
{
	static uint8_t bytes[FILE_SIZE];
	size_t size;

	OK(tree_read(state, file.inode, bytes, sizeof(bytes), 0, &size));
	ck_assert_uint_eq(size, sizeof(bytes));
	return bytes[FILE_SIZE - 1];
}

START_TEST(captures_outlast_checkpoints_and_collections)
{
	struct tree *captures[ROUNDS];
	size_t sizes[ROUNDS];

	for (int i = 0; i < ROUNDS; i++) {
		change((char)('a' + i));
		OK(tree_capture(tree, &captures[i]));
		sizes[i] = tree_capture_size(captures[i]);
	}
	ck_assert_uint_gt(engine_pinned_size(engine), 0);
	ck_assert_uint_gt(tree_capture_size(captures[1]), sizes[1]);
	for (int i = 0; i < ROUNDS; i++) {
		ck_assert_int_eq(letter_of_name(captures[i]), 'a' + i);
		ck_assert_int_eq(letter_of_file(captures[i]), 'a' + i);
		ck_assert_int_eq(tree_unlink(captures[i], TREE_NAMES, "name"), -EROFS);
		OK(tree_close(captures[i], nullptr));
	}
}
END_TEST

START_TEST(a_broken_pin_is_an_error_and_no_absence)
{
	struct tree *capture;

	change('d');
	OK(tree_capture(tree, &capture));
	change('h');
	ck_assert_int_eq(engine_pins_reclaim(engine, 0), 1);
	ck_assert_int_eq(tree_read(capture, file.inode, &(char){}, 1, 0, &(size_t){}), -EIO);
	OK(tree_close(capture, nullptr));
}
END_TEST

static void *change_up_to_z(void *arg)
{
	for (int letter = 'b'; letter <= 'z'; letter++)
		change((char)letter);
	return arg;
}

START_TEST(captures_race_with_a_writer)
{
	struct tree *capture;
	pthread_t writer;

	change('a');
	OK(pthread_create(&writer, nullptr, change_up_to_z, nullptr));
	for (int letter = 'a'; letter != 'z';) {
		OK(tree_capture(tree, &capture));
		letter = letter_of_name(capture);
		const int ahead = letter_of_file(capture) - letter;
		ck_assert(ahead == 0 || ahead == 1);
		ck_assert_int_eq(letter_of_name(capture), letter);
		OK(tree_close(capture, nullptr));
	}
	OK(pthread_join(writer, nullptr));
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("capture");
	TCase *tests = tcase_create("capture");
	tcase_set_timeout(tests, 120);
	tcase_add_checked_fixture(tests, setup, teardown);
	tcase_add_test(tests, captures_outlast_checkpoints_and_collections);
	tcase_add_test(tests, a_broken_pin_is_an_error_and_no_absence);
	tcase_add_test(tests, captures_race_with_a_writer);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
