/* Long reads of sealed data, which coalesce the extents of several frames. */
#include <check.h>
#include <linux/falloc.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/engine.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/tree.h"

constexpr int KIB = 1 << 10;
constexpr int FILE_SIZE = 3 << 20;
constexpr int READ_SIZE_MAX = 1200 * KIB;

static struct disk *disk;
static struct engine *engine;
static struct tree *tree;
static uint64_t inode;
static uint8_t expected[FILE_SIZE], got[READ_SIZE_MAX];

static void store_open(void)
{
	engine = open_engine(disk, nullptr);
	tree = open_idle_tree(engine);
}

/* This seals all that was written. */
static void store_close(void)
{
	close_tree_and_engine(tree, engine);
}

/* The pattern differs between offsets and between writes. */
static void write_at(size_t offset, size_t size)
{
	static uint64_t state = 1;

	for (size_t i = 0; i < size; i++) {
		state = state * 6364136223846793005u + 1442695040888963407u;
		expected[offset + i] = (uint8_t)(state >> 56);
	}
	ck_assert_int_eq(tree_write(tree, inode, expected + offset, size, offset, 0), 0);
}

static void punch(size_t offset, size_t size)
{
	const int mode = FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE;

	memset(expected + offset, 0, size);
	ck_assert_int_eq(tree_allocate(tree, inode, mode, offset, size), 0);
}

static void check_reads(void)
{
	static const size_t sizes[] = {256 * KIB, 300 * KIB + 1, 1024 * KIB, READ_SIZE_MAX};

	for (size_t offset = 0; offset < FILE_SIZE; offset += 200 * KIB + offset % 7 + 1) {
		for (size_t i = 0; i < ARRAY_SIZE(sizes); i++) {
			const size_t rest = FILE_SIZE - offset;
			size_t size = 0;
			memset(got, 0xee, sizes[i]);
			ck_assert_int_eq(tree_read(tree, inode, got, sizes[i], offset, &size), 0);
			ck_assert_uint_eq(size, sizes[i] < rest ? sizes[i] : rest);
			ck_assert_msg(memcmp(got, expected + offset, size) == 0,
				      "%zu bytes from %zu on differ", size, offset);
		}
	}
}

/* Includes frames so small that one read needs several spans. */
static const size_t atom_sizes[] = {512 * KIB, 128 * KIB, 48 * KIB};

START_TEST(pieces_holes_and_newer_pages)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "file", .mode = S_IFREG | 0644};
	struct tree_attr attr;

	disk = sim_disk_new(3);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	store_open();
	ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
	inode = attr.inode;
	for (size_t offset = 0; offset < FILE_SIZE; offset += atom_sizes[_i]) {
		write_at(offset, atom_sizes[_i]);
		ck_assert_int_eq(tree_flush(tree), 0);
	}
	store_close();
	store_open();
	check_reads();

	/* First in memory and in an open part, then sealed. */
	write_at(700 * KIB + 5, 9 * KIB);
	write_at(1500 * KIB, 400 * KIB);
	check_reads();
	punch(2500 * KIB + 1, 70 * KIB);
	store_close();
	store_open();
	check_reads();
	store_close();
	disk_free(disk);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("long reads");
	TCase *tests = tcase_create("all");
	tcase_add_loop_test(tests, pieces_holes_and_newer_pages, 0, ARRAY_SIZE(atom_sizes));
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
