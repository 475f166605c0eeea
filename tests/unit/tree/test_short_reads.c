/* Short reads of file data, which verify 4 KiB blocks instead of whole pages. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/engine.h"
#include "engine/part/list.h"
#include "tests/lib/tree_fixture.h"
#include "tree/tree.h"

/* The file is three times as large as the cache. STRIDE and PAGES are coprime. */
constexpr int PAGE = 4096;
constexpr int PAGES = 6144;
constexpr int STRIDE = 2377;
constexpr int CACHE_SIZE = 8 << 20;
constexpr int FEW_PAGES = 512;

static struct disk *disk;
static const struct disk_ops *plain_ops;
static struct disk_ops counting_ops;
static thread_local uint64_t bytes_read;
static struct engine *engine;
static struct tree *tree;
static uint64_t inode;
static struct tree_extents extents;

static int counting_read(struct disk_file *file, void *data, size_t size, uint64_t offset,
			 size_t *ret)
{
	bytes_read += size;
	return plain_ops->read(file, data, size, offset, ret);
}

static void store_open(void)
{
	const struct engine_options engine_options = {.cache_size_max = CACHE_SIZE};

	engine = open_engine(disk, &engine_options);
	tree = open_idle_tree(engine);
}

/* This seals all that was written. */
static void store_close(void)
{
	close_tree_and_engine(tree, engine);
}

static void setup(void)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "file", .mode = S_IFREG | 0644};
	struct tree_attr attr;

	ck_assert_int_eq(disk_memory_new((uint64_t)64 << 30, &disk), 0);
	plain_ops = disk->ops;
	counting_ops = *plain_ops;
	counting_ops.read = counting_read;
	disk->ops = &counting_ops;
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	store_open();
	ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
	inode = attr.inode;
}

static void teardown(void)
{
	store_close();
	disk_free(disk);
}

static void fill(uint32_t page[PAGE / 4], uint32_t number)
{
	for (uint32_t i = 0; i < PAGE / 4; i++)
		page[i] = number * PAGE + i;
}

static void write_page(uint32_t number)
{
	uint32_t page[PAGE / 4];

	fill(page, number);
	ck_assert_int_eq(tree_write(tree, inode, page, PAGE, (uint64_t)number * PAGE, 0), 0);
}

/* Returns the error of the read. Wrong bytes fail the test. */
static int read_page(uint32_t number)
{
	uint32_t page[PAGE / 4], wanted[PAGE / 4];
	size_t size = 0;

	fill(wanted, number);
	int r = tree_read(tree, inode, page, PAGE, (uint64_t)number * PAGE, &size);
	if (r == 0 && (size != PAGE || memcmp(page, wanted, PAGE) != 0))
		ck_abort_msg("page %u differs", number);
	return r;
}

static void check_read_in_order(void)
{
	bytes_read = 0;
	for (uint32_t i = 0; i < PAGES; i++)
		ck_assert_int_eq(read_page(i), 0);
	ck_assert_uint_gt(bytes_read, (uint64_t)PAGES * PAGE / 2);
	ck_assert_uint_le(bytes_read, (uint64_t)3 * PAGES * PAGE);
}

/* The larger batch goes to a data segment, and the smaller is embedded in the log. */
static const uint32_t batches[] = {32, 8};

START_TEST(a_file_written_at_random_is_read_in_three_times_its_size)
{
	for (uint32_t i = 1; i <= PAGES; i++) {
		write_page(i * STRIDE % PAGES);
		if (i % batches[_i] == 0)
			ck_assert_int_eq(tree_flush(tree), 0);
	}
	ck_assert_int_eq(engine_sync(engine, nullptr), 0);
	check_read_in_order();
	store_close();
	store_open();
	check_read_in_order();
}
END_TEST

/* Writes a file, and flips a bit of the file WHICH of its part while the store is closed. */
static void write_and_corrupt(enum part_file which, uint64_t offset)
{
	struct disk_file *file;
	uint8_t byte;

	for (uint32_t i = 0; i < FEW_PAGES; i++)
		write_page(i);
	ck_assert_int_eq(tree_flush(tree), 0);
	ck_assert_int_eq(tree_extents(tree, inode, 0, &extents), 0);
	const struct uuid uuid = *engine_segment_uuid(extents.items[0].segment);
	store_close();
	ck_assert_int_eq(part_file_open(disk, which, &uuid, 0, DISK_WRITE, &file), 0);
	ck_assert_int_eq(disk_read_full(file, &byte, 1, offset), 0);
	byte ^= 1;
	ck_assert_int_eq(disk_write_flush(file, &byte, 1, offset), 0);
	disk_close(file);
	store_open();
}

/* Behind the frame header, page 15 of the file ends in block 16, which starts a page of the part. */
START_TEST(a_corrupt_block_is_never_returned)
{
	write_and_corrupt(PART_DATA, _i ? 16 * PAGE + 1 : 15 * PAGE + 100);
	ck_assert_int_eq(read_page(15), -EBADMSG);
	ck_assert_int_eq(read_page(100), 0);
}
END_TEST

START_TEST(a_corrupt_block_checksum_costs_only_a_longer_read)
{
	write_and_corrupt(PART_BLOCK_SUMS, 100 * sizeof(uint64_t));
	ck_assert_int_eq(read_page(70), 0);
	bytes_read = 0;
	ck_assert_int_eq(read_page(120), 0);
	ck_assert_uint_lt(bytes_read, PART_PAGE_SIZE);
	ck_assert_int_eq(read_page(100), 0);
	ck_assert_uint_gt(bytes_read, PART_PAGE_SIZE);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("short reads");
	TCase *tests = tcase_create("all");
	tcase_set_timeout(tests, 300);
	tcase_add_checked_fixture(tests, setup, teardown);
	tcase_add_loop_test(tests, a_file_written_at_random_is_read_in_three_times_its_size, 0,
			    ARRAY_SIZE(batches));
	tcase_add_loop_test(tests, a_corrupt_block_is_never_returned, 0, 2);
	tcase_add_test(tests, a_corrupt_block_checksum_costs_only_a_longer_read);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
