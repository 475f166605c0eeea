/* Which writes count as bulk work. */
#include <check.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/disk.h"
#include "engine/engine.h"
#include "tests/lib/tree_fixture.h"
#include "tree/tree.h"

constexpr int PAGE = 4096;
constexpr int MIB = 1 << 20;

static uint64_t paced;

static uint64_t count_paced(struct disk *, uint64_t size)
{
	paced += size;
	return 0;
}

static const struct {
	unsigned size, stride, count, per_fsync;
	uint64_t paced_mib;
} writers[] = {
	{MIB, MIB, 6, 6, 6},           /* a copy */
	{PAGE, PAGE, 512, 512, 2},     /* a copy in small writes */
	{MIB, MIB, 6, 1, 1},           /* a log with large commits, once it has made one */
	{MIB, MIB, 10, 5, 5 + 1},      /* a copy that syncs at times */
	{PAGE, 2 * PAGE, 512, 512, 0}, /* the pages of a table */
};

START_TEST(only_streams_are_paced)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "file", .mode = S_IFREG | 0644};
	static uint8_t data[MIB];
	struct tree_attr file;
	struct engine *engine;
	struct disk *disk;
	struct tree *tree;

	ck_assert_int_eq(disk_memory_new((uint64_t)64 << 30, &disk), 0);
	struct disk_ops ops = *disk->ops;
	ops.pace_ms = count_paced;
	disk->ops = &ops;
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	engine = open_engine(disk, nullptr);
	tree = open_idle_tree(engine);
	ck_assert_int_eq(tree_make(tree, &wanted, &file), 0);
	ck_assert_int_eq(tree_hold(tree, file.inode), 0);

	memset(data, 1, sizeof(data));
	paced = 0;
	for (uint64_t i = 0; i < writers[_i].count; i++) {
		const uint64_t offset = i * writers[_i].stride;
		ck_assert_int_eq(tree_write(tree, file.inode, data, writers[_i].size, offset, 0),
				 0);
		if ((i + 1) % writers[_i].per_fsync == 0)
			ck_assert_int_eq(tree_sync(tree, file.inode, nullptr, nullptr), 0);
	}
	ck_assert_uint_eq(paced, writers[_i].paced_mib * MIB);

	tree_release(tree, file.inode);
	close_tree_and_engine(tree, engine);
	disk_free(disk);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("pacing");
	TCase *tests = tcase_create("all");
	tcase_set_timeout(tests, 300);
	tcase_add_loop_test(tests, only_streams_are_paced, 0, ARRAY_SIZE(writers));
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
