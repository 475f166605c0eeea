/* Scattered files: the requests that reading them takes, and how the collector puts them in order. */
#include <check.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/core.h"

constexpr int MIB = 1 << 20;
constexpr int PAGE = 8192;
constexpr int MIB_PAGES = MIB / PAGE;
constexpr int SMALL = 4 * MIB_PAGES;
constexpr int LARGE = 20 * MIB_PAGES; /* more than the collector sorts in memory */
constexpr int BATCHES = 8;

struct model {
	uint64_t inode;
	unsigned pages;
	uint32_t stamps[LARGE]; /* of the last write to each page */
};

static struct disk *disk;
static const struct disk_ops *plain_ops;
static struct disk_ops hooked_ops;
static struct engine *engine;
static struct tree *tree;
static struct model file;

static struct announced {
	const struct disk_file *file;
	uint64_t from, to;
} announced[LARGE];
static thread_local unsigned announced_count, unannounced_reads;
static thread_local void *(*during_long_read)(void *);

static void hooked_read_ahead(struct disk_file *part, uint64_t offset, uint64_t size)
{
	ck_assert_uint_lt(announced_count, ARRAY_SIZE(announced));
	announced[announced_count++] = (struct announced){part, offset, offset + size};
}

static int hooked_read(struct disk_file *part, void *data, size_t size, uint64_t offset,
		       size_t *ret)
{
	bool covered = size < PAGE; /* checksums */
	pthread_t thread;

	for (unsigned i = 0; i < announced_count; i++)
		covered |= announced[i].file == part && announced[i].from <= offset &&
			   offset + size <= announced[i].to;
	unannounced_reads += !covered;
	if (during_long_read && size >= MIB / 2) {
		OK(pthread_create(&thread, nullptr, during_long_read, nullptr));
		OK(pthread_join(thread, nullptr));
	}
	return plain_ops->read(part, data, size, offset, ret);
}

static void store_open(void)
{
	engine = open_engine(disk, nullptr);
	tree = open_idle_tree(engine);
	announced_count = unannounced_reads = 0;
}

static void store_close(void)
{
	close_tree_and_engine(tree, engine);
}

static uint64_t make_file(const char *name)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = name, .mode = S_IFREG | 0644};
	struct tree_attr attr;

	OK(tree_make(tree, &wanted, &attr));
	return attr.inode;
}

static void fill(uint8_t page[PAGE], uint32_t stamp)
{
	memset(page, (int)(stamp % 255 + 1), PAGE);
	memcpy(page, &stamp, sizeof(stamp));
}

/* One writeback of every STEPth page. */
static void write_pages(struct model *model, unsigned first, unsigned step)
{
	static uint32_t stamp;
	uint8_t page[PAGE];

	for (unsigned i = first; i < model->pages; i += step) {
		fill(page, model->stamps[i] = ++stamp);
		OK(tree_write(tree, model->inode, page, PAGE, (uint64_t)i * PAGE, 0));
	}
	OK(tree_sync(tree, model->inode, nullptr, nullptr));
}

/* Leaves no page next to its neighbour, and no dead byte in a data segment. */
static void make_scattered(unsigned pages, uint64_t disk_mib)
{
	OK(disk_memory_new(disk_mib * MIB, &disk));
	plain_ops = disk->ops;
	hooked_ops = *plain_ops;
	hooked_ops.read = hooked_read;
	hooked_ops.read_ahead = hooked_read_ahead;
	disk->ops = &hooked_ops;
	OK(engine_format(disk, nullptr, nullptr));
	store_open();
	file = (struct model){.inode = make_file("file"), .pages = pages};
	for (unsigned i = 0; i < BATCHES; i++)
		write_pages(&file, i, BATCHES);
	store_close();
	store_open();
}

static void teardown(void)
{
	store_close();
	disk_free(disk);
}

static void check_range(struct tree *in, const struct model *model, unsigned first, unsigned count)
{
	static uint8_t got[MIB_PAGES][PAGE], page[PAGE];
	size_t size;

	OK(tree_read(in, model->inode, got, (size_t)count * PAGE, (uint64_t)first * PAGE, &size));
	ck_assert_uint_eq(size, (size_t)count * PAGE);
	for (unsigned i = 0; i < count; i++) {
		fill(page, model->stamps[first + i]);
		OK(memcmp(got[i], page, PAGE));
	}
}

static void check_contents(struct tree *in, const struct model *model)
{
	for (unsigned i = 0; i < model->pages; i += MIB_PAGES)
		check_range(in, model, i, MIB_PAGES);
}

static void check_snapshot(const struct tree_snapshot *snapshot, const struct model *model)
{
	struct tree *past;

	OK(tree_snapshot_open(tree, snapshot, &past));
	check_contents(past, model);
	OK(tree_close(past, nullptr));
}

static unsigned count_fragments(void)
{
	struct tree_extents extents;
	struct tree_extent last = {};
	unsigned count = 0;

	for (uint64_t at = 0; at < (uint64_t)file.pages * PAGE; at = extents.next) {
		OK(tree_extents(tree, file.inode, at, &extents));
		for (size_t i = 0; i < extents.count; last = extents.items[i++])
			count += extents.items[i].segment != last.segment ||
				 extents.items[i].offset - (last.offset + last.size) >
					 ENGINE_FRAME_HEADER_SIZE;
	}
	return count;
}

/* Returns the pages that it has copied. */
static uint64_t collect_all(void)
{
	struct tree_progress progress;

	OK(tree_collect_all(tree));
	tree_progress(tree, &progress);
	return progress.copied / PAGE;
}

START_TEST(a_scan_takes_one_request_for_each_writeback_and_window)
{
	make_scattered(LARGE, 4096);
	ck_assert_uint_eq(count_fragments(), LARGE);
	check_range(tree, &file, 0, 1);
	unannounced_reads = 0; /* the metadata is loaded now */
	check_contents(tree, &file);
	ck_assert_uint_eq(announced_count, 3 * BATCHES);
	ck_assert_uint_eq(unannounced_reads, 0);
}
END_TEST

START_TEST(a_random_read_does_not_read_ahead)
{
	make_scattered(SMALL, 4096);
	check_range(tree, &file, 300, 1);
	ck_assert_uint_eq(announced_count, 0);
	check_range(tree, &file, 100, 2 * BATCHES);
	ck_assert_uint_eq(announced_count, BATCHES);
	for (unsigned i = 0; i < BATCHES; i++)
		ck_assert_uint_lt(announced[i].to - announced[i].from, 3 * PAGE);
}
END_TEST

START_TEST(a_collection_writes_in_file_order)
{
	make_scattered(LARGE, 4096);
	write_pages(&file, 0, 7);
	write_pages(&file, 0, 14);
	OK(tree_collect(tree, true));
	ck_assert_uint_eq(count_fragments(), 1);
	check_contents(tree, &file);
	ck_assert_uint_eq(announced_count, 0);
}
END_TEST

START_TEST(only_collect_all_sorts_a_file_without_garbage)
{
	struct tree_estimate estimate;

	make_scattered(LARGE, 4096);
	OK(tree_collect(tree, true));
	ck_assert_uint_eq(count_fragments(), LARGE);
	OK(tree_estimate(tree, true, &estimate));
	ck_assert_uint_eq(estimate.copied / PAGE, LARGE);
	ck_assert_uint_eq(collect_all(), LARGE);
	ck_assert_uint_eq(count_fragments(), 1);
	ck_assert_uint_eq(collect_all(), 0);
	check_contents(tree, &file);
}
END_TEST

START_TEST(further_passes_merge_the_steps_of_a_small_disk)
{
	make_scattered(LARGE, 64);
	ck_assert_uint_gt(collect_all(), LARGE);
	ck_assert_uint_lt(count_fragments(), LARGE / 10);
	check_contents(tree, &file);
}
END_TEST

START_TEST(a_full_disk_leaves_a_file_scattered)
{
	static const uint8_t filling[MIB / 4] = {1};

	make_scattered(SMALL, 32);
	const uint64_t other = make_file("other");
	for (uint64_t at = 0; tree_write(tree, other, filling, sizeof(filling), at, 0) == 0;)
		at += sizeof(filling);
	OK(tree_collect_all(tree));
	ck_assert_uint_gt(count_fragments(), SMALL / 10);
	check_contents(tree, &file);
}
END_TEST

/* In the second round, the others share parts of long extents. */
START_TEST(shared_data_is_stored_once)
{
	struct tree_snapshot snapshot;

	make_scattered(SMALL, 4096);
	if (_i == 1)
		OK(tree_collect_all(tree));
	struct model before = file, clone = file;
	OK(tree_snapshot_make(tree, "before", &snapshot));
	clone.inode = make_file("clone");
	for (uint64_t at = 0, size; at < SMALL * PAGE; at += size)
		OK(tree_copy(tree, file.inode, at, clone.inode, at, MIB, 0, &size));
	for (unsigned i = 0; i < 4; i++) {
		write_pages(&file, 4 * i, 16);
		write_pages(&clone, 2 * i, 16);
	}
	ck_assert_uint_eq(collect_all(), SMALL + SMALL / 2);
	ck_assert_uint_lt(census_stored(tree->gc), (SMALL + SMALL / 2) * PAGE + MIB / 8);
	if (_i == 0)
		ck_assert_uint_eq(count_fragments(), 1);
	ck_assert_uint_eq(collect_all(), 0);
	check_contents(tree, &file);
	check_contents(tree, &clone);
	check_snapshot(&snapshot, &before);
}
END_TEST

/* In the second round, the file ends inside a page of which the snapshots have more. */
START_TEST(snapshots_leave_no_gaps_in_a_file)
{
	constexpr int SNAPSHOTS = 3;
	static struct model models[SNAPSHOTS];
	struct tree_snapshot snapshots[SNAPSHOTS];

	make_scattered(SMALL, 4096);
	OK(tree_collect_all(tree));
	for (unsigned i = 0; i < SNAPSHOTS; i++) {
		models[i] = file;
		OK(tree_snapshot_make(tree, (char[]){(char)('a' + i), '\0'}, &snapshots[i]));
		write_pages(&file, i, 8);
	}
	if (_i == 1) {
		file.pages -= MIB_PAGES;
		struct tree_attr attr = {.size = (file.pages + 3ULL) * PAGE + 100};
		OK(tree_set(tree, file.inode, TREE_SET_SIZE, &(struct tree_attr){.size = attr.size},
			    &attr));
	}
	ck_assert_uint_eq(collect_all(),
			  SMALL + SNAPSHOTS * SMALL / 8 - (_i ? MIB_PAGES / 8 - 1 : 0));
	ck_assert_uint_eq(count_fragments(), 1);
	ck_assert_uint_eq(collect_all(), 0);
	store_close();
	store_open();
	check_contents(tree, &file);
	for (unsigned i = 0; i < SNAPSHOTS; i++)
		check_snapshot(&snapshots[i], &models[i]);
}
END_TEST

/* One snapshot has the file in order, and an eighth of it is overwritten. */
static void make_overwritten(uint64_t disk_mib, struct tree_snapshot *ret, struct model *ret_model)
{
	make_scattered(LARGE, disk_mib);
	OK(tree_collect_all(tree));
	*ret_model = file;
	OK(tree_snapshot_make(tree, "before", ret));
	write_pages(&file, 0, 8);
}

START_TEST(a_step_that_ends_early_leaves_shared_data_shared)
{
	static struct model before;
	struct tree_snapshot snapshot;

	make_overwritten(4096, &snapshot, &before);
	tree->gc->share_size = 8 * MIB; /* as at an unmount: it copies one window */
	atomic_store(&tree->gc->grace_ms, UINT64_MAX);
	const uint64_t copied = collect_all();
	ck_assert_msg(copied > LARGE / 2 && copied < LARGE, "%u pages", (unsigned)copied);
	tree->gc->share_size = 0;
	OK(tree_collect_all(tree));
	ck_assert_uint_lt(census_stored(tree->gc), (LARGE + LARGE / 8) * PAGE + MIB / 2);
	check_contents(tree, &file);
	check_snapshot(&snapshot, &before);
}
END_TEST

START_TEST(a_step_of_half_the_spare_space_closes_the_gaps)
{
	static struct model before;
	struct tree_snapshot snapshot;

	make_overwritten(96, &snapshot, &before);
	OK(tree_collect_all(tree));
	ck_assert_uint_lt(count_fragments(), LARGE / 100);
	check_contents(tree, &file);
}
END_TEST

static unsigned commits;

static void *commit_a_page(void *arg)
{
	write_pages(&file, 3 * ++commits, SMALL);
	return arg;
}

START_TEST(collect_all_ends_beside_commits)
{
	make_scattered(SMALL, 4096);
	during_long_read = commit_a_page;
	ck_assert_uint_eq(collect_all(), SMALL);
	during_long_read = nullptr;
	ck_assert_uint_gt(commits, 0);
	ck_assert_uint_eq(count_fragments(), 1 + 2 * commits);
	check_contents(tree, &file);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("layout");
	TCase *tests = tcase_create("all");
	tcase_set_timeout(tests, 120);
	tcase_add_checked_fixture(tests, nullptr, teardown);
	tcase_add_test(tests, a_scan_takes_one_request_for_each_writeback_and_window);
	tcase_add_test(tests, a_random_read_does_not_read_ahead);
	tcase_add_test(tests, a_collection_writes_in_file_order);
	tcase_add_test(tests, only_collect_all_sorts_a_file_without_garbage);
	tcase_add_test(tests, further_passes_merge_the_steps_of_a_small_disk);
	tcase_add_test(tests, a_full_disk_leaves_a_file_scattered);
	tcase_add_loop_test(tests, shared_data_is_stored_once, 0, 2);
	tcase_add_loop_test(tests, snapshots_leave_no_gaps_in_a_file, 0, 2);
	tcase_add_test(tests, a_step_that_ends_early_leaves_shared_data_shared);
	tcase_add_test(tests, a_step_of_half_the_spare_space_closes_the_gaps);
	tcase_add_test(tests, collect_all_ends_beside_commits);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
