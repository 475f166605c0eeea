/* When written pages reach the log, and how they are accounted for until then. */
#include <check.h>
#include <errno.h>
#include <linux/falloc.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/clock.h"
#include "engine/engine.h"
#include "engine/resident.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/tree_fixture.h"
#include "tests/lib/wait.h"
#include "tree/core.h"
#include "tree/tree.h"

static const struct tree_options manual = {.no_flusher = true};
static struct disk *disk;
static struct engine *engine;
static struct tree *tree;
static uint64_t inode;

static void setup(void)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "f", .mode = S_IFREG | 0600};
	const struct engine_options options = {.flush_interval_ms = 20};
	struct tree_attr attr;

	disk = sim_disk_new(1);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	engine = open_engine(disk, &options);
	tree = open_tree(engine, &manual);
	ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
	inode = attr.inode;
	ck_assert_int_eq(tree_write(tree, inode, "old", 3, 0, 0), 0);
	ck_assert_int_eq(tree_sync(tree, inode, nullptr, nullptr), 0);
}

static void teardown(void)
{
	close_tree_and_engine(tree, engine);
	disk_free(disk);
}

static struct tree_dirty dirty(void)
{
	struct tree_dirty ret;
	tree_dirty(tree, &ret);
	return ret;
}

static void check_bytes(uint64_t offset, const char expected[3])
{
	char bytes[3];
	size_t got;

	ck_assert_int_eq(tree_read(tree, inode, bytes, sizeof(bytes), offset, &got), 0);
	ck_assert_uint_eq(got, sizeof(bytes));
	ck_assert_mem_eq(bytes, expected, sizeof(bytes));
}

START_TEST(a_rewritten_file_is_not_empty_after_a_crash)
{
	struct tree_attr attr = {.size = 0};

	/* Two readers: one closes the file before the write, and one keeps it open. */
	for (int i = 0; i < 3; i++)
		ck_assert_int_eq(tree_hold(tree, inode), 0);
	ck_assert_int_eq(tree_set(tree, inode, TREE_SET_SIZE, &attr, &attr), 0);
	tree_release(tree, inode);
	ck_assert_int_eq(tree_write(tree, inode, "new", 3, 0, 0), 0);
	tree_release(tree, inode);
	ck_assert_int_eq(tree_sync(tree, TREE_TOP, nullptr, nullptr), 0);
	struct disk *crashed = sim_disk_crash(disk, 1);
	tree_release(tree, inode);
	teardown();
	disk = crashed;
	engine = open_engine(disk, nullptr);
	tree = open_tree(engine, &manual);
	check_bytes(0, "new");
}
END_TEST

START_TEST(dirty_pages_are_counted_until_they_are_logged)
{
	static const uint8_t data[1 << 20];

	ck_assert_uint_eq(dirty().files, 0);
	ck_assert_int_eq(tree_write(tree, inode, data, sizeof(data), 0, 0), 0);
	let_time_pass_us(5000, "the pages age");
	ck_assert_int_eq(tree_write(tree, inode, data, 2, sizeof(data) - 1, 0), 0);
	ck_assert_uint_eq(dirty().files, 1);
	ck_assert_uint_eq(dirty().bytes, sizeof(data) + 4096);
	ck_assert_uint_gt(dirty().age_ms, 0);
	ck_assert_int_eq(tree_sync(tree, inode, nullptr, nullptr), 0);
	ck_assert_uint_eq(dirty().files + dirty().bytes + dirty().age_ms, 0);
}
END_TEST

/* Each write follows a writeback, and so waits for a whole period. A busy machine only needs more tries. */
START_TEST(writeback_follows_the_flush_interval)
{
	ck_assert_int_eq(tree_close(tree, nullptr), 0);
	tree = open_tree(engine, &(struct tree_options){});
	for (int tries = 0;; tries++) {
		const uint64_t start_ms = clock_now_ms();
		ck_assert_int_eq(tree_write(tree, inode, "new", 3, 0, 0), 0);
		while (dirty().files > 0)
			poll_pause();
		if (clock_now_ms() - start_ms < 300)
			break;
		ck_assert_int_lt(tries, 30);
	}
}
END_TEST

/* Visiting every chunk of this range would take days. */
START_TEST(punching_skips_holes)
{
	const uint64_t far = (uint64_t)1 << 60;

	ck_assert_int_eq(tree_write(tree, inode, "mid", 3, far / 2, 0), 0);
	ck_assert_int_eq(tree_write(tree, inode, "end", 3, far, 0), 0);
	ck_assert_int_eq(tree_flush(tree), 0);
	ck_assert_int_eq(
		tree_allocate(tree, inode, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 3, far - 3),
		0);
	check_bytes(0, "old");
	check_bytes(far / 2, "\0\0\0");
	check_bytes(far, "end");
}
END_TEST

START_TEST(every_change_of_contents_drops_capabilities)
{
	const char *name = "security.capability";
	CLEANUP(buf_done) struct buf value = {.max = 16};
	struct tree_attr attr = {.size = 3};
	uint64_t copied;

	ck_assert_int_eq(tree_hold(tree, inode), 0);
	for (int i = 0; i < 4; i++) {
		ck_assert_int_eq(tree_setxattr(tree, inode, name, "x", 1, 0), 0);
		ck_assert_int_eq(tree_getxattr(tree, inode, name, &value), 0);
		int r = i == 0   ? tree_write(tree, inode, "new", 3, 0, TREE_KEEP_SETID)
			: i == 1 ? tree_set(tree, inode, TREE_SET_SIZE, &attr, &attr)
			: i == 2 ? tree_allocate(tree, inode, 0, 0, 4096)
				 : tree_copy(tree, inode, 0, inode, 4096, 4096, TREE_KEEP_SETID,
					     &copied);
		ck_assert_int_eq(r, 0);
		ck_assert_int_eq(tree_getxattr(tree, inode, name, &value), -ENODATA);
		ck_assert_int_eq(tree_removexattr(tree, inode, name), -ENODATA);
	}
	tree_release(tree, inode);
}
END_TEST

START_TEST(short_appends_are_staged_a_chunk_at_a_time)
{
	constexpr int CHUNK = 256 << 10;
	constexpr int COUNT = 400;
	static char bytes[3001];

	for (unsigned i = 0; i < COUNT; i++) {
		memset(bytes, 'a' + (int)(i % 2), sizeof(bytes));
		ck_assert_int_eq(
			tree_write(tree, inode, bytes, sizeof(bytes), i * sizeof(bytes), 0), 0);
		ck_assert_uint_lt(files_size(tree->files), CHUNK + CHUNK / 8);
	}
	/* An overwrite of a staged page, which stays in memory. */
	ck_assert_int_eq(tree_write(tree, inode, "x", 1, CHUNK - 1, 0), 0);
	for (int synced = 0; synced < 2; synced++) {
		check_bytes(CHUNK - 2, "bxb");
		for (unsigned i = 1; i < COUNT; i++)
			check_bytes(i * sizeof(bytes) - 1, i % 2 ? "abb" : "baa");
		ck_assert_int_eq(tree_sync(tree, inode, nullptr, nullptr), 0);
	}
}
END_TEST

static struct engine_stats stats(void)
{
	struct engine_stats ret;
	engine_stats(engine, &ret);
	return ret;
}

static void put(char byte, size_t size, uint64_t offset)
{
	static char bytes[CHUNK_SIZE];

	memset(bytes, byte, size);
	ck_assert_int_eq(tree_write(tree, inode, bytes, size, offset, 0), 0);
}

/* Returns the bytes that an fsync stores. */
static uint64_t commit(void)
{
	const uint64_t before = stats().bytes_appended;

	ck_assert_int_eq(tree_sync(tree, inode, nullptr, nullptr), 0);
	return stats().bytes_appended - before;
}

/* Makes every read of SEGMENT fail, until the caller restores the result. */
static struct engine_segment *hide(struct tree_segment *segment)
{
	struct engine_segment *hidden = segment->engine;

	segment->engine = nullptr;
	return hidden;
}

START_TEST(a_staged_page_is_replaced_unread_or_not_at_all)
{
	static const char bytes[PAGE_SIZE_ + 1];

	put('a', CHUNK_SIZE, 0);
	struct engine_segment *hidden = hide(tree->log->data);
	put('b', PAGE_SIZE_, 0);
	ck_assert_int_eq(tree_write(tree, inode, bytes, sizeof(bytes), PAGE_SIZE_, 0), -EIO);
	tree->log->data->engine = hidden;
	ck_assert_uint_eq(dirty().bytes, CHUNK_SIZE);
	check_bytes(PAGE_SIZE_ - 1, "baa");
	(void)commit();
	check_bytes(PAGE_SIZE_ - 1, "baa");
	ck_assert_uint_eq(files_size(tree->files) + atomic_load(&tree->log->data->staged), 0);
}
END_TEST

START_TEST(a_page_of_a_recent_commit_is_not_read)
{
	put('a', PAGE_SIZE_, 0);
	put('c', 2, PAGE_SIZE_);
	(void)commit();
	struct engine_segment *hidden = hide(tree->log->segment);
	check_bytes(PAGE_SIZE_ - 1, "acc");
	put('b', 1, 1);
	tree->log->segment->engine = hidden;
	check_bytes(0, "aba");
}
END_TEST

START_TEST(a_recent_page_does_not_undo_a_truncation)
{
	struct tree_attr attr = {.size = 1};

	put('a', PAGE_SIZE_, 0);
	(void)commit();
	ck_assert_int_eq(tree_set(tree, inode, TREE_SET_SIZE, &attr, &attr), 0);
	put('a', _i ? PAGE_SIZE_ : 1, _i ? 0 : 2);
	(void)commit();
	check_bytes(0, _i ? "aaa" : "a\0a");
}
END_TEST

START_TEST(a_commit_stores_only_the_pages_that_changed)
{
	put('a', 3 * PAGE_SIZE_, 0);
	ck_assert_uint_eq(commit() / PAGE_SIZE_, 3);
	put('a', 3 * PAGE_SIZE_, 0);
	put('b', 1, PAGE_SIZE_ - 1);
	put('c', 1, 2 * PAGE_SIZE_);
	ck_assert_uint_eq(commit() / PAGE_SIZE_, 2);
	check_bytes(PAGE_SIZE_ - 2, "aba");
	check_bytes(2 * PAGE_SIZE_ - 1, "aca");
}
END_TEST

START_TEST(a_commit_omits_an_unchanged_inode)
{
	uint64_t sizes[2];

	struct file *file = file_find(tree->files, inode);
	ck_assert_ptr_nonnull(file);
	for (int i = 0; i < 2; i++) {
		put(i ? 'b' : 'a', PAGE_SIZE_, CHUNK_SIZE);
		file->mtime_ns = 1; /* the clock stands still */
		file->ctime_ns = 1;
		sizes[i] = commit();
	}
	file_put(tree->files, file);
	ck_assert_uint_le(sizes[1] + INODE_HEADER_SIZE, sizes[0]);
	check_bytes(CHUNK_SIZE, "bbb");
}
END_TEST

START_TEST(a_table_that_grows_by_zeros_is_stored_once)
{
	constexpr int BLOCK = 2 * PAGE_SIZE_;
	constexpr int END = 8 * CHUNK_SIZE;

	for (uint64_t at = 0; at < END; at += BLOCK)
		put(0, BLOCK, at);
	(void)commit();
	ck_assert_uint_lt(stats().bytes_appended, 2 * CHUNK_SIZE);
	check_bytes(END - 3, "\0\0\0");
	for (uint64_t at = 2 * CHUNK_SIZE; at < END; at += BLOCK) {
		put('a', BLOCK, at);
		ck_assert_uint_lt(files_size(tree->files), CHUNK_SIZE + CHUNK_SIZE / 8);
	}
}
END_TEST

static uint64_t allow_no_dirty_pages(void *, uint64_t)
{
	return 0;
}

START_TEST(a_throttled_write_does_not_fail_for_another_file)
{
	static const struct engine_eviction eviction = {.throttle = allow_no_dirty_pages};
	const struct engine_options limited = {.disk_max = 1 << 30};
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "g", .mode = S_IFREG | 0600};
	struct tree_attr other;

	ck_assert_int_eq(tree_make(tree, &wanted, &other), 0);
	close_tree_and_engine(tree, engine);
	engine = open_engine(disk, &limited);
	tree = open_tree(engine, &manual);
	ck_assert_int_eq(tree_write(tree, inode, "new", 3, 0, 0), 0);
	ck_assert_int_eq(engine_seal(engine, nullptr, nullptr),
			 0); /* a writeback must create a part */
	engine_set_eviction(engine, &eviction);
	sim_disk_fail_own(disk, SIM_CREATE, 1, -EMFILE);
	ck_assert_int_eq(tree_write(tree, other.inode, "any", 3, 0, 0), 0);
	ck_assert_uint_eq(sim_disk_failures(disk), 1);
	ck_assert_uint_eq(dirty().files, 2);
	ck_assert_int_eq(tree_sync(tree, inode, nullptr, nullptr), 0);
	check_bytes(0, "new");
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("tree");
	TCase *tcase = tcase_create("writeback");
	tcase_set_timeout(tcase, 120);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, a_rewritten_file_is_not_empty_after_a_crash);
	tcase_add_test(tcase, dirty_pages_are_counted_until_they_are_logged);
	tcase_add_test(tcase, writeback_follows_the_flush_interval);
	tcase_add_test(tcase, short_appends_are_staged_a_chunk_at_a_time);
	tcase_add_test(tcase, punching_skips_holes);
	tcase_add_test(tcase, every_change_of_contents_drops_capabilities);
	tcase_add_test(tcase, a_staged_page_is_replaced_unread_or_not_at_all);
	tcase_add_test(tcase, a_page_of_a_recent_commit_is_not_read);
	tcase_add_test(tcase, a_commit_stores_only_the_pages_that_changed);
	tcase_add_test(tcase, a_commit_omits_an_unchanged_inode);
	tcase_add_test(tcase, a_table_that_grows_by_zeros_is_stored_once);
	tcase_add_loop_test(tcase, a_recent_page_does_not_undo_a_truncation, 0, 2);
	tcase_add_test(tcase, a_throttled_write_does_not_fail_for_another_file);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
