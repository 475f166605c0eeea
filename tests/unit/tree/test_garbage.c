/* The estimate that triggers garbage collection counts overwrites and deletions, not growth. */
#include <check.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "engine/disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/core.h"
#include "tree/placement.h"

/* What the log itself adds to the count stays far below SLACK. */
constexpr int PIECE = 1 << 20;
constexpr int SIZE = 8 * PIECE;
constexpr int SLACK = 64 << 10;

static struct disk *disk;
static struct engine *engine;
static struct tree *tree;

static void setup(void)
{
	ck_assert_int_eq(disk_memory_new((uint64_t)1 << 30, &disk), 0);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	engine = open_engine(disk, nullptr);
	tree = open_idle_tree(engine);
}

static void teardown(void)
{
	close_tree_and_engine(tree, engine);
	disk_free(disk);
}

static void fill(uint64_t inode)
{
	static const uint8_t data[PIECE];

	for (uint64_t offset = 0; offset < SIZE; offset += PIECE)
		ck_assert_int_eq(tree_write(tree, inode, data, PIECE, offset, 0), 0);
}

/* Creates a file whose pages are staged but not mapped. */
static uint64_t new_file(const char *name)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = name, .mode = S_IFREG | 0600};
	struct tree_attr attr;

	ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
	fill(attr.inode);
	return attr.inode;
}

static void check_garbage(uint64_t size)
{
	ck_assert_int_eq(tree_flush(tree), 0);
	ck_assert_uint_ge(atomic_load(&tree->log->garbage), size);
	ck_assert_uint_lt(atomic_load(&tree->log->garbage), size + SLACK);
}

START_TEST(only_what_is_overwritten_or_deleted_counts)
{
	const uint64_t inode = new_file("file");

	check_garbage(0);
	fill(inode);
	check_garbage(SIZE);
	ck_assert_int_eq(tree_unlink(tree, TREE_TOP, "file"), 0);
	check_garbage((uint64_t)2 * SIZE);
}
END_TEST

START_TEST(bytes_that_were_never_mapped_are_garbage)
{
	fill(new_file("file"));
	ck_assert_int_eq(tree_unlink(tree, TREE_TOP, "file"), 0);
	check_garbage((uint64_t)2 * SIZE);
}
END_TEST

START_TEST(bytes_replaced_by_a_copy_are_garbage)
{
	const uint64_t from = new_file("from"), to = new_file("to");
	uint64_t copied;

	ck_assert_int_eq(tree_copy(tree, from, 0, to, 0, SIZE, 0, &copied), 0);
	ck_assert_uint_eq(copied, SIZE);
	check_garbage(SIZE);
}
END_TEST

START_TEST(the_next_mount_knows_what_was_overwritten)
{
	const uint64_t inode = new_file("file");

	ck_assert_int_eq(tree_collect(tree, true), 0);
	check_garbage(0);
	fill(inode);
	ck_assert_int_eq(tree_close(tree, nullptr), 0);
	tree = open_idle_tree(engine);
	check_garbage(SIZE);
}
END_TEST

static void write_piece(const char *name, uint64_t number)
{
	static uint8_t data[PIECE];
	const struct tree_new wanted = {.parent = TREE_TOP, .name = name, .mode = S_IFREG | 0600};
	struct tree_attr attr;

	memset(data, 1, sizeof(data));
	if (tree_resolve(tree, name, &attr.inode) < 0)
		ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
	ck_assert_int_eq(tree_write(tree, attr.inode, data, PIECE, number * PIECE, 0), 0);
	ck_assert_int_eq(tree_flush(tree), 0);
}

/* Leaves COUNT pieces each of live data and of garbage, in the same segments. */
static void leave_half_dead(uint64_t count)
{
	for (uint64_t i = 0; i < 2 * count; i++)
		write_piece(i % 2 ? "kept" : "deleted", i / 2);
	ck_assert_int_eq(tree_unlink(tree, TREE_TOP, "deleted"), 0);
	ck_assert_int_eq(data_segment_end(tree->log), 0);
}

START_TEST(a_large_deletion_removes_its_segments_and_copies_no_others)
{
	leave_half_dead(4);
	for (uint64_t i = 0; i < 66; i++)
		write_piece("mistake", i);
	ck_assert_int_eq(gc_run_deleted(tree->gc), 0);
	ck_assert_int_eq(tree_unlink(tree, TREE_TOP, "mistake"), 0);
	ck_assert_int_eq(gc_run_deleted(tree->gc), 0);
	ck_assert_uint_eq(census_stored(tree->gc) / PIECE, 8);
	ck_assert_uint_gt(atomic_load(&tree->log->garbage) / PIECE, 2);
}
END_TEST

START_TEST(each_stop_copies_only_its_share)
{
	leave_half_dead(48);
	if (_i)
		tree->gc->large_size = 1;
	ck_assert_int_ge(usage_update(tree->gc, &(struct census){}), 0);
	atomic_store(&tree->gc->stopping, true);
	for (int stops = 0; census_stored(tree->gc) / PIECE > 48 + 34; stops++) {
		ck_assert_int_lt(stops, 10);
		mutex_lock(&tree->gc->lock);
		tree->gc->stored_at_open = census_stored(tree->gc);
		ck_assert_int_eq(checkpoint(tree->gc, COMPACT_SMALL, nullptr), 0);
		(void)gc_run_share(tree->gc); /* it may run out of time */
		mutex_unlock(&tree->gc->lock);
		ck_assert_uint_le(atomic_load(&tree->gc->copied) / PIECE, 32);
	}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("tree");
	TCase *tcase = tcase_create("garbage");
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, only_what_is_overwritten_or_deleted_counts);
	tcase_add_test(tcase, bytes_that_were_never_mapped_are_garbage);
	tcase_add_test(tcase, bytes_replaced_by_a_copy_are_garbage);
	tcase_add_test(tcase, the_next_mount_knows_what_was_overwritten);
	tcase_add_test(tcase, a_large_deletion_removes_its_segments_and_copies_no_others);
	tcase_add_loop_test(tcase, each_stop_copies_only_its_share, 0, 2);
	tcase_set_timeout(tcase, 120);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
