/* Log and data become durable in either order. A rename survives a crash only with its data. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/engine.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/tree.h"

constexpr int SIZE = 300000;

/* Makes the segments of CLASS durable, and no others. */
static void commit_class(struct engine *engine, enum engine_class class)
{
	struct engine_segment *segment;
	uint32_t number = 0;

	while ((segment = engine_segment_next(engine, number))) {
		const struct engine_position all = {.segment = segment, .length = UINT64_MAX};
		struct engine_segment_info info;
		number = engine_segment_number(segment);
		engine_segment_info(engine, segment, &info);
		if (info.class == class)
			ck_assert_int_eq(engine_commit(engine, &all, 1, nullptr), 0);
	}
}

/* Returns the size of "new" after a power cut, or -ENOENT, and verifies its contents. */
static int64_t size_after_cut(struct disk *disk, uint64_t seed)
{
	static uint8_t data[SIZE];
	struct disk *crashed = sim_disk_crash(disk, seed);
	struct engine *engine;
	struct tree *tree;
	struct tree_attr attr;
	size_t got = 0;

	engine = open_engine(crashed, nullptr);
	tree = open_idle_tree(engine);
	int r = tree_lookup(tree, TREE_TOP, "new", &attr);
	if (r == 0) {
		ck_assert_int_eq(tree_read(tree, attr.inode, data, sizeof(data), 0, &got), 0);
		ck_assert_uint_eq(got, attr.size);
		for (size_t i = 0; i < got; i++)
			ck_assert_int_eq(data[i], 'x');
	}
	close_tree_and_engine(tree, engine);
	disk_free(crashed);
	return r < 0 ? r : (int64_t)got;
}

START_TEST(names_wait_for_their_bytes)
{
	const struct engine_options idle = {.flush_interval_ms = 3600000};
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "old", .mode = S_IFREG | 0600};
	struct disk *disk = sim_disk_new(7);
	uint8_t *data = malloc(SIZE);
	struct engine *engine;
	struct tree *tree;
	struct tree_attr attr;

	ck_assert_ptr_nonnull(data);
	memset(data, 'x', SIZE);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	engine = open_engine(disk, &idle);
	tree = open_idle_tree(engine);
	ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
	ck_assert_int_eq(tree_write(tree, attr.inode, data, SIZE, 0, 0), 0);
	ck_assert_int_eq(tree_rename(tree, TREE_TOP, "old", TREE_TOP, "new", 0), 0);
	commit_class(engine, ENGINE_CLASS_TREE_LOG);
	/* The engine may have written the bytes by itself, and the disk may have kept them. */
	for (uint64_t seed = 1; seed <= 5; seed++) {
		int64_t size = size_after_cut(disk, seed);
		ck_assert(size == -ENOENT || size == SIZE);
	}
	commit_class(engine, ENGINE_CLASS_TREE_DATA);
	for (uint64_t seed = 1; seed <= 5; seed++)
		ck_assert_int_eq(size_after_cut(disk, seed), SIZE);
	close_tree_and_engine(tree, engine);
	disk_free(disk);
	free(data);
}
END_TEST

/* A long write only stages its pages. No item references their segment until writeback. */
START_TEST(a_sweep_leaves_bytes_that_wait_for_their_map)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "new", .mode = S_IFREG | 0600};
	static uint8_t data[SIZE];
	struct disk *disk = sim_disk_new(7);
	struct engine *engine;
	struct tree *tree;
	struct tree_attr attr;

	memset(data, 'x', SIZE);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	engine = open_engine(disk, nullptr);
	tree = open_idle_tree(engine);
	ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
	/* Garbage in the same segment makes it a victim. */
	for (int i = 0; i < 8; i++) {
		ck_assert_int_eq(tree_write(tree, attr.inode, data, SIZE, 0, 0), 0);
		ck_assert_int_eq(tree_sync(tree, attr.inode, nullptr, nullptr), 0);
	}
	ck_assert_int_eq(tree_unlink(tree, TREE_TOP, wanted.name), 0);
	ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
	ck_assert_int_eq(tree_write(tree, attr.inode, data, SIZE, 0, 0), 0);
	ck_assert_int_eq(tree_collect(tree, true), 0);
	ck_assert_int_eq(tree_sync(tree, attr.inode, nullptr, nullptr), 0);
	ck_assert_int_eq(size_after_cut(disk, 1), SIZE);
	close_tree_and_engine(tree, engine);
	disk_free(disk);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("order");
	TCase *tests = tcase_create("order");
	tcase_set_timeout(tests, 60);
	tcase_add_test(tests, names_wait_for_their_bytes);
	tcase_add_test(tests, a_sweep_leaves_bytes_that_wait_for_their_map);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
