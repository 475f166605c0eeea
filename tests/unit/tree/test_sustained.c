/* Under steady overwrites the collector copies little, and disk use and memory level off. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/age.h"
#include "engine/disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/core.h"

constexpr int MIB = 1 << 20;
constexpr int SIZE = 4 * MIB;
constexpr int PIECE = 16 << 10;
constexpr int PIECES = SIZE / PIECE;
constexpr int GARBAGE_MIN = MIB / 4;

static struct disk *disk;
static struct engine *engine;
static struct tree *tree;
static uint64_t inode;
static unsigned seed;

static void put(uint64_t piece)
{
	static uint8_t data[PIECE];

	memset(data, 1 + rand_r(&seed) % 255, sizeof(data));
	ck_assert_int_eq(tree_write(tree, inode, data, PIECE, piece * PIECE, 0), 0);
}

static void start(bool member)
{
	const struct tree_options options = {.no_flusher = true,
					     .member = member,
					     .garbage_min = GARBAGE_MIN,
					     .data_size = SIZE / 2};
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "file", .mode = S_IFREG | 0600};
	struct tree_attr attr;

	seed = 1;
	ck_assert_int_eq(disk_memory_new((uint64_t)128 * MIB, &disk), 0);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	engine = open_engine(disk, nullptr);
	tree = open_tree(engine, &options);
	ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
	inode = attr.inode;
	for (uint64_t i = 0; i < PIECES; i++)
		put(i);
	ck_assert_int_eq(tree_flush(tree), 0);
}

static void teardown(void)
{
	close_tree_and_engine(tree, engine);
	disk_free(disk);
}

/* Returns the bytes copied. Sealing first releases preallocated space, as time would. */
static uint64_t collect(void)
{
	for (const struct tree_segment *segment = segment_after(tree->index, 0); segment;
	     segment = segment_after(tree->index, segment->number)) {
		if (segment != tree->log->data && segment != tree->log->segment)
			ck_assert_int_ge(engine_seal(engine, segment->engine, nullptr), 0);
	}
	ck_assert_int_eq(tree_collect(tree, false), 0);
	return atomic_load(&tree->gc->copied);
}

/* Writes TIMES the file's size at random offsets. Returns the bytes that the collector copied. */
static uint64_t overwrite(unsigned times)
{
	constexpr int BATCH = 16;
	uint64_t copied = 0;

	for (unsigned i = 0; i < times * PIECES; i += BATCH) {
		for (unsigned j = 0; j < BATCH; j++)
			put((uint64_t)rand_r(&seed) % PIECES);
		ck_assert_int_eq(tree_flush(tree), 0);
		if (gc_is_due(tree->gc))
			copied += collect();
		ck_assert_uint_le(census_stored(tree->gc), SIZE / 2 * 5 + 10 * GARBAGE_MIN);
	}
	return copied;
}

START_TEST(overwrites_copy_little_and_level_off)
{
	start(false);
	ck_assert_uint_lt(overwrite(8), SIZE);
}
END_TEST

START_TEST(a_member_defers_nothing)
{
	start(true);
	(void)overwrite(2);
	(void)collect();
	ck_assert_uint_lt(census_stored(tree->gc), (uint64_t)2 * SIZE);
}
END_TEST

START_TEST(a_nearly_dead_segment_is_not_deferred)
{
	start(false);
	for (uint64_t i = 1; i < PIECES; i++)
		put(i);
	ck_assert_int_eq(tree_flush(tree), 0);
	for (uint64_t i = 1; i <= 8; i++) /* enough garbage for a collection */
		put(PIECES - i);
	ck_assert_int_eq(tree_flush(tree), 0);
	ck_assert_uint_eq(collect(), PIECE);
}
END_TEST

static void start_with_deferred_garbage(void)
{
	start(false);
	(void)overwrite(2);
	(void)collect();
	ck_assert_uint_gt(census_stored(tree->gc), (uint64_t)2 * SIZE);
	ck_assert(!gc_is_due(tree->gc));
}

START_TEST(an_idle_tree_collects_what_was_deferred)
{
	start_with_deferred_garbage();
	ck_assert_int_eq(gc_run_idle(tree->gc), 0);
	ck_assert_uint_lt(census_stored(tree->gc), (uint64_t)SIZE / 10 * 13);
}
END_TEST

START_TEST(a_filling_disk_collects_what_was_deferred)
{
	start_with_deferred_garbage();
	const uint64_t before = census_stored(tree->gc);
	atomic_store(&tree->gc->promised, (uint64_t)free_space_for(tree->gc, USE_GROWTH));
	ck_assert(gc_is_due(tree->gc));
	(void)collect();
	ck_assert_uint_lt(census_stored(tree->gc), before - SIZE / 2);
	ck_assert(!gc_is_due(tree->gc));
}
END_TEST

/* Neither cached blocks of replaced runs, nor dead segments that each later one would visit. */
START_TEST(checkpoints_leave_nothing_behind)
{
	start(false);
	ck_assert_int_eq(tree_collect(tree, true), 0);
	const size_t attached = tree->index->attached_count;
	for (int i = 0; i < 10; i++) {
		const uint32_t run = engine_segment_number(tree->index->run_set->runs[0]->segment);
		struct inode unused;
		ck_assert_int_eq(index_inode(tree->index, inode, &unused), 0);
		struct block *block = run_cache_get(tree->index->blocks, run, 0);
		ck_assert_ptr_nonnull(block);
		block_put(block);
		ck_assert_int_eq(tree_collect(tree, true), 0);
		ck_assert_ptr_null(run_cache_get(tree->index->blocks, run, 0));
	}
	ck_assert_uint_le(tree->index->attached_count, attached);
}
END_TEST

START_TEST(nothing_is_sized_by_the_segment_numbers_ever_used)
{
	constexpr int ROUNDS = 120;
	const struct uuid gone = {{1}};

	start(false);
	engine_free_removed(engine);
	ck_assert_int_eq(segment_register(tree->index, TREE_SEGMENT_NUMBER_MAX - 20 * ROUNDS, &gone,
					  ENGINE_CLASS_TREE_DATA),
			 0);
	for (int i = 0; i < ROUNDS; i++) {
		put(0);
		ck_assert_int_eq(tree_flush(tree), 0);
		ck_assert_int_eq(tree_checkpoint(tree, true), 0);
		if (i % 20 == 19)
			(void)collect();
		ck_assert_ptr_null(tree->index->retired);
	}
	ck_assert_uint_gt(engine_number_last(engine), 3 * ROUNDS);
	ck_assert_uint_le(tree->index->attached_capacity, 64);

	struct tree_segment *beyond;
	ck_assert_int_eq(segment_register(tree->index, TREE_SEGMENT_NUMBER_MAX, &(struct uuid){{2}},
					  ENGINE_CLASS_TREE_DATA),
			 0);
	ck_assert_int_eq(segment_begin(tree->index, ENGINE_CLASS_TREE_DATA, &beyond), -EMFILE);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("tree");
	TCase *tcase = tcase_create("sustained");
	tcase_set_timeout(tcase, 120);
	tcase_add_checked_fixture(tcase, nullptr, teardown);
	tcase_add_test(tcase, overwrites_copy_little_and_level_off);
	tcase_add_test(tcase, a_member_defers_nothing);
	tcase_add_test(tcase, a_nearly_dead_segment_is_not_deferred);
	tcase_add_test(tcase, an_idle_tree_collects_what_was_deferred);
	tcase_add_test(tcase, a_filling_disk_collects_what_was_deferred);
	tcase_add_test(tcase, checkpoints_leave_nothing_behind);
	tcase_add_test(tcase, nothing_is_sized_by_the_segment_numbers_ever_used);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
