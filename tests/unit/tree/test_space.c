/* The collector and admission control on a small disk that runs full. */
#include <check.h>
#include <errno.h>
#include <linux/falloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/disk.h"
#include "engine/resident.h"
#include "engine/space/reserve.h"
#include "tests/lib/tree_fixture.h"
#include "tree/core.h"

constexpr uint64_t MIB = 1 << 20;
constexpr uint64_t PIECE = MIB / 4;

static struct disk *disk;
static struct engine *engine;
static struct tree *tree;
static uint8_t bytes[PIECE];

static void mount(void)
{
	const struct tree_options options = {.no_flusher = true, .garbage_min = MIB};

	engine = open_engine(disk, nullptr);
	tree = open_tree(engine, &options);
}

static void unmount(void)
{
	close_tree_and_engine(tree, engine);
}

static void start(uint64_t size)
{
	OK(disk_memory_new(size, &disk));
	OK(engine_format(disk, nullptr, nullptr));
	mount();
}

static void teardown(void)
{
	unmount();
	disk_free(disk);
}

static const char *name_of(int number)
{
	static char name[16];
	(void)snprintf(name, sizeof(name), "%d", number);
	return name;
}

static uint64_t make(const char *name)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = name, .mode = S_IFREG | 0600};
	struct tree_attr attr;

	OK(tree_make(tree, &wanted, &attr));
	return attr.inode;
}

/* Each piece holds its own number. */
static int write_piece(uint64_t inode, uint64_t piece)
{
	memset(bytes, (uint8_t)piece, PIECE);
	return tree_write(tree, inode, bytes, PIECE, piece * PIECE, 0);
}

/* Returns how much of SIZE has fitted. */
static uint64_t fill(uint64_t inode, uint64_t size)
{
	uint64_t done = 0;
	int r = 0;

	while (done < size && (r = write_piece(inode, done / PIECE)) == 0)
		done += PIECE;
	ck_assert(r == 0 || r == -ENOSPC);
	OK(tree_sync(tree, inode, nullptr, nullptr));
	return done;
}

static uint64_t make_filled(const char *name, uint64_t size)
{
	const uint64_t inode = make(name);
	ck_assert_uint_eq(fill(inode, size), size);
	return inode;
}

static void verify(uint64_t inode, uint64_t size)
{
	size_t got;

	for (uint64_t piece = 0; piece < size / PIECE; piece++) {
		OK(tree_read(tree, inode, bytes, PIECE, piece * PIECE, &got));
		ck_assert(got == PIECE && bytes[0] == (uint8_t)piece &&
			  memcmp(bytes, bytes + 1, PIECE - 1) == 0);
	}
}

static void punch_every(uint64_t inode, uint64_t size, uint64_t pieces)
{
	for (uint64_t at = 0; at < size; at += pieces * PIECE)
		OK(tree_allocate(tree, inode, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, at,
				 PIECE));
}

static struct tree_usage usage(void)
{
	struct tree_usage ret;
	OK(tree_usage(tree, &ret));
	return ret;
}

static void neighbour_fills(void)
{
	struct disk_file *file;

	OK(disk_open(disk, "neighbour", DISK_WRITE | DISK_CREATE, &file));
	for (uint64_t at = 0; disk_reserve(file, at, PIECE) == 0;)
		at += PIECE;
	disk_close(file);
}

START_TEST(a_write_cannot_take_the_released_reserve)
{
	start(48 * MIB);
	(void)make_filled("file", PIECE);
	neighbour_fills();
	ck_assert(reserve_release(engine));
	ck_assert_int_eq(free_space_check(tree->gc, USE_OVERWRITE, 1), -ENOSPC);
	reserve_restore(engine);

	uint64_t total;
	OK(disk->ops->unlink(disk, "neighbour"));
	ck_assert_uint_eq(engine_disk_unreserved(engine, &total),
			  engine_disk_available(engine, &total));
}
END_TEST

START_TEST(most_of_the_disk_can_be_overwritten)
{
	const uint64_t size = 128 * MIB;

	start(size / 4 * 5);
	const uint64_t inode = make_filled("file", size);
	for (uint64_t i = 0; i < 200; i++)
		OK(write_piece(inode, i * 97 % (size / PIECE)));
	verify(inode, size);
}
END_TEST

START_TEST(a_full_disk_takes_overwrites)
{
	start(48 * MIB);
	const uint64_t inode = make("file"), size = fill(inode, UINT64_MAX);
	for (uint64_t i = 0; i < 24; i++)
		OK(write_piece(inode, i * 37 % (size / PIECE)));
	verify(inode, size);
}
END_TEST

/* The second round has a neighbour take the collector's working space too. */
START_TEST(scattered_deletions_free_space)
{
	start(64 * MIB);
	const uint64_t inode = make("file"), size = fill(inode, UINT64_MAX);
	unmount();
	mount();
	if (_i == 1)
		neighbour_fills();
	punch_every(inode, size, 3);
	ck_assert_uint_gt(fill(make("new"), size / 4), _i == 1 ? size / 16 : size / 5);
}
END_TEST

START_TEST(data_in_the_log_is_collected_on_a_full_disk)
{
	start(48 * MIB);
	const uint64_t inode = make("file");
	uint64_t size = 0;
	memset(bytes, 1, PIECE);
	for (; tree_write(tree, inode, bytes, PIECE / 4, size, 0) == 0; size += PIECE / 4)
		OK(tree_flush(tree));
	punch_every(inode, size, 3);
	(void)make_filled("new", 4 * MIB);
}
END_TEST

START_TEST(fallocate_keeps_its_promise_or_refuses)
{
	const uint64_t size = 20 * MIB;

	start(48 * MIB);
	const uint64_t inode = make("file"), other = make("other");
	OK(tree_allocate(tree, other, FALLOC_FL_KEEP_SIZE, 0, size));
	ck_assert_int_eq(tree_allocate(tree, inode, 0, 0, size), -ENOSPC);
	struct tree_attr attr = {.size = 0};
	OK(tree_set(tree, other, TREE_SET_SIZE, &attr, &attr));
	OK(tree_allocate(tree, inode, 0, 0, size));
	OK(tree_allocate(tree, inode, 0, 0, size));
	unmount();
	mount();
	ck_assert_uint_eq(usage().promised, size);
	ck_assert_uint_gt(fill(other, UINT64_MAX), 0);
	ck_assert_uint_eq(fill(inode, size), size);
	OK(tree_allocate(tree, inode, 0, 0, size));
}
END_TEST

/* More zeros than may be promised, so that some of them are stored. */
START_TEST(appended_zeros_reserve_their_space)
{
	static const uint8_t zeros[PIECE];
	const uint64_t size = 4 * MIB;

	start(48 * MIB);
	const uint64_t inode = make("file");
	for (uint64_t at = 0; at < size; at += PIECE)
		OK(tree_write(tree, inode, zeros, PIECE, at, 0));
	unmount();
	mount();
	ck_assert_uint_eq(usage().promised, data_segment_max(48 * MIB));
	ck_assert_uint_eq((usage().promised + usage().live) / PIECE, size / PIECE);
	ck_assert_uint_gt(fill(make("other"), UINT64_MAX), 0);
	for (int round = 0; round < 2; round++)
		ck_assert_uint_eq(fill(inode, size), size);
	verify(inode, size);
}
END_TEST

START_TEST(scattered_promises_are_all_kept)
{
	enum space_use use;

	start(48 * MIB);
	const uint64_t inode = make("file");
	for (uint64_t i = 0; i < 100; i++)
		OK(tree_allocate(tree, inode, 0, i * 37 % 100 * 3 * PAGE_SIZE_, 1));
	for (uint64_t i = 0; i < 100; i++) {
		OK(promise_classify(tree->gc, inode, &(struct range){i * 3 * PAGE_SIZE_, 1}, &use));
		ck_assert_int_eq(use, USE_PROMISED);
	}
	OK(tree_unlink(tree, TREE_TOP, "file"));
	promises_recount(tree->gc, true);
	ck_assert_uint_eq(usage().promised, 0);
}
END_TEST

START_TEST(shared_bytes_count_once)
{
	struct tree_snapshot snapshot;
	struct tree_estimate estimate;
	struct tree_progress progress;
	uint64_t clone = 0, copied;

	start(1024 * MIB);
	const uint64_t inode = make_filled("file", MIB);
	(void)make_filled("junk", 8 * MIB);
	OK(tree_unlink(tree, TREE_TOP, "junk"));
	for (int i = 0; i < 10; i++) {
		clone = make(name_of(i));
		OK(tree_copy(tree, inode, 0, clone, 0, MIB, 0, &copied));
		OK(tree_snapshot_make(tree, name_of(i), &snapshot));
	}
	unmount();
	mount();
	ck_assert(usage().files == 11 && usage().snapshots == 10);
	ck_assert_uint_eq(usage().live / PIECE, MIB / PIECE);
	OK(tree_estimate(tree, false, &estimate));
	ck_assert_uint_eq((estimate.freed + PIECE / 2) / PIECE, 8 * MIB / PIECE);
	OK(tree_collect(tree, true));
	tree_progress(tree, &progress);
	ck_assert(progress.copied == MIB && estimate.copied == MIB);
	ck_assert_uint_lt(census_stored(tree->gc), MIB + PIECE);
	verify(clone, MIB);
}
END_TEST

/* The live data is several times the free space. */
START_TEST(an_idle_collection_goes_on_until_its_goal)
{
	start(48 * MIB);
	const uint64_t inode = make_filled("file", 26 * MIB);
	OK(gc_run_idle(tree->gc));
	punch_every(inode, 26 * MIB, 4);
	OK(gc_run_idle(tree->gc));
	ck_assert_uint_lt(usage().garbage, usage().live / 10);
}
END_TEST

START_TEST(a_writer_breaks_a_pin_before_it_fails)
{
	struct engine_point *point;

	start(48 * MIB);
	(void)make_filled("file", 24 * MIB);
	OK(engine_point_take(engine, ENGINE_PIN_BREAKABLE, &point));
	OK(tree_unlink(tree, TREE_TOP, "file"));
	(void)make_filled("file", 24 * MIB);
	ck_assert(engine_point_is_broken(point));
	engine_point_release(point);
}
END_TEST

START_TEST(a_bounded_span_set_counts_in_passes)
{
	uint64_t begin = 0, sum = 0;
	int passes = 0;

	do {
		struct span_set set = {.count_max = 64, .begin = begin};
		for (uint64_t i = 0; i < 1000; i++)
			OK(span_set_add(&set, i * 37 % 500 * 100 + i / 500 * 5, 10, 0));
		sum += span_set_merge(&set);
		begin = set.end;
		span_set_done(&set);
		passes++;
	} while (begin);
	ck_assert_int_gt(passes, 1);
	ck_assert_uint_eq(sum, 7500);
}
END_TEST

static const struct disk_ops *memory_ops;

static void start_with_space(uint64_t size, int (*space)(struct disk *, struct disk_space *))
{
	static struct disk_ops ops;

	start(size);
	unmount();
	memory_ops = disk->ops;
	ops = *memory_ops;
	ops.space = space;
	disk->ops = &ops;
	mount();
}

/* When the reserve is released, relative to this thread's next query of the free space. */
static thread_local enum { RELEASE_NEVER, RELEASE_BEFORE, RELEASE_AFTER } release;

/* Acts as the sealer, which may release the reserve at any time on a full disk. */
static int space_beside_sealer(struct disk *self, struct disk_space *ret)
{
	if (release == RELEASE_BEFORE)
		ck_assert(reserve_release(engine));
	const int r = memory_ops->space(self, ret);
	if (release == RELEASE_AFTER)
		ck_assert(reserve_release(engine));
	release = RELEASE_NEVER;
	return r;
}

START_TEST(an_append_uses_a_reserve_that_the_sealer_has_released)
{
	const struct iovec iov = {.iov_base = bytes, .iov_len = PIECE};
	struct engine_segment *segment;
	struct uuid uuid;
	uint64_t offset;

	start_with_space(48 * MIB, space_beside_sealer);
	OK(uuid_random(&uuid));
	OK(engine_segment_begin(engine, ENGINE_CLASS_TREE_DATA, &uuid, &segment));
	OK(engine_segment_atom(engine, segment, FORMAT_DATA, &iov, 1, &offset));
	neighbour_fills();
	/* The part is open, so the next query follows the append that finds the disk full. */
	for (release = RELEASE_BEFORE; release != RELEASE_NEVER;)
		OK(engine_reserve_atom(engine, segment, FORMAT_DATA, &iov, 1, &offset));
}
END_TEST

START_TEST(the_budget_counts_a_reserve_that_the_sealer_releases)
{
	start_with_space(48 * MIB, space_beside_sealer);
	neighbour_fills();
	const uint64_t before = free_space_budget(tree->gc).reserve;
	ck_assert_uint_gt(before, 4 * MIB);
	release = RELEASE_AFTER;
	ck_assert_uint_eq(free_space_budget(tree->gc).reserve, before);
	ck_assert_int_eq(release, RELEASE_NEVER);
}
END_TEST

static int space_of_large_disk(struct disk *self, struct disk_space *ret)
{
	const int r = memory_ops->space(self, ret);

	ret->total = 100 * 1024 * MIB;
	return r;
}

START_TEST(a_large_disk_that_is_nearly_full_takes_files)
{
	start_with_space(100 * MIB, space_of_large_disk);
	verify(make_filled("file", 24 * MIB), 24 * MIB);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("tree");
	TCase *tcase = tcase_create("space"), *spans = tcase_create("spans");
	tcase_set_timeout(tcase, 240);
	tcase_add_checked_fixture(tcase, nullptr, teardown);
	tcase_add_test(tcase, a_write_cannot_take_the_released_reserve);
	tcase_add_test(tcase, an_append_uses_a_reserve_that_the_sealer_has_released);
	tcase_add_test(tcase, the_budget_counts_a_reserve_that_the_sealer_releases);
	tcase_add_test(tcase, most_of_the_disk_can_be_overwritten);
	tcase_add_test(tcase, a_full_disk_takes_overwrites);
	tcase_add_loop_test(tcase, scattered_deletions_free_space, 0, 2);
	tcase_add_test(tcase, data_in_the_log_is_collected_on_a_full_disk);
	tcase_add_test(tcase, fallocate_keeps_its_promise_or_refuses);
	tcase_add_test(tcase, appended_zeros_reserve_their_space);
	tcase_add_test(tcase, scattered_promises_are_all_kept);
	tcase_add_test(tcase, a_large_disk_that_is_nearly_full_takes_files);
	tcase_add_test(tcase, shared_bytes_count_once);
	tcase_add_test(tcase, an_idle_collection_goes_on_until_its_goal);
	tcase_add_test(tcase, a_writer_breaks_a_pin_before_it_fails);
	suite_add_tcase(suite, tcase);
	tcase_set_timeout(spans, 60);
	tcase_add_test(spans, a_bounded_span_set_counts_in_passes);
	suite_add_tcase(suite, spans);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
