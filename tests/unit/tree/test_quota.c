/* What the quota counts and refuses, also while threads race. */
#include <check.h>
#include <errno.h>
#include <linux/falloc.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/core.h"

#define REFUSED(call) ck_assert_int_eq(call, -EDQUOT)
constexpr uint64_t MIB = 1 << 20;
constexpr uint64_t PAGE = (uint64_t)PAGE_SIZE_;
constexpr uint64_t LIMIT = 4 * MIB;

constexpr int THREADS = 4;
constexpr int FILES = 3000;

static struct disk *disk;
static struct engine *engine;
static struct tree *tree;
static uint8_t bytes[LIMIT];

static void mount(void)
{
	engine = open_engine(disk, nullptr);
	tree = open_idle_tree(engine);
	tree_set_quota(tree, LIMIT);
}

static void unmount(void)
{
	close_tree_and_engine(tree, engine);
}

static void setup(void)
{
	memset(bytes, 1, sizeof(bytes));
	OK(disk_memory_new(128 * MIB, &disk));
	OK(engine_format(disk, nullptr, nullptr));
	mount();
}

static void teardown(void)
{
	OK(tree_flush(tree));
	ck_assert_uint_eq(atomic_load(&tree->files->growth), 0);
	unmount();
	disk_free(disk);
}

static int put(uint64_t inode, uint64_t offset, uint64_t size)
{
	return tree_write(tree, inode, bytes, (size_t)size, offset, 0);
}

static int put_atom(uint64_t frame_size)
{
	const struct iovec iov = {bytes, (size_t)frame_size - ENGINE_FRAME_HEADER_SIZE};
	struct engine_pointer pointer;

	return engine_append(engine, ENGINE_CLASS_LOG, ENGINE_FORMAT_RAW, &iov, 1, &pointer);
}

static uint64_t make(const char *name, uint64_t size)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = name, .mode = S_IFREG | 0600};
	struct tree_attr attr;

	OK(tree_make(tree, &wanted, &attr));
	OK(put(attr.inode, 0, size));
	return attr.inode;
}

static void resize(uint64_t inode, uint64_t size)
{
	struct tree_attr attr = {.size = size};

	OK(tree_set(tree, inode, TREE_SET_SIZE, &attr, &attr));
}

static uint64_t used(void)
{
	struct tree_quota quota;

	OK(tree_quota(tree, &quota));
	return quota.used;
}

START_TEST(above_the_quota_only_growth_fails)
{
	tree_set_quota(tree, 0);
	const uint64_t file = make("a", LIMIT);
	allocated_forget(tree->log); /* as in the log of an earlier version */
	tree_set_quota(tree, MIB);
	REFUSED(put(file, LIMIT, 1));
	REFUSED(put_atom(10));
	REFUSED(tree_setxattr(tree, file, "user.long", bytes, 2 * PAGE, 0));
	OK(tree_setxattr(tree, file, "user.short", bytes, 10, 0));
	OK(put(file, 1, LIMIT - 1));
	OK(tree_allocate(tree, file, FALLOC_FL_ZERO_RANGE, 0, MIB));
	OK(put(file, 0, MIB));
	OK(tree_allocate(tree, file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, MIB));
	REFUSED(put(file, 0, 1));
	resize(file, MIB);
	OK(put(file, 0, MIB));
}
END_TEST

START_TEST(an_unlinked_file_counts_until_it_is_closed)
{
	const uint64_t file = make("a", LIMIT), other = make("b", 0);

	OK(tree_hold(tree, file));
	OK(tree_unlink(tree, TREE_TOP, "a"));
	REFUSED(put(other, 0, 1));
	tree_release(tree, file);
	OK(put(other, 0, LIMIT));
	OK(put(other, 0, LIMIT));
	ck_assert_uint_eq(used(), LIMIT);
	OK(tree_unlink(tree, TREE_TOP, "b")); /* with its pages still dirty */
	(void)make("c", LIMIT);
}
END_TEST

START_TEST(fallocate_counts_once_and_its_pages_stay_writable)
{
	const uint64_t file = make("a", 0), other = make("b", MIB);
	uint64_t copied;

	REFUSED(tree_allocate(tree, file, 0, 0, 3 * MIB + 1));
	OK(tree_allocate(tree, file, 0, 0, 2 * MIB));
	OK(put(file, 0, MIB));
	OK(tree_flush(tree));
	OK(tree_allocate(tree, file, FALLOC_FL_KEEP_SIZE, 0, 3 * MIB));
	unmount();
	mount();
	REFUSED(put(other, MIB, 1));
	tree_set_quota(tree, MIB);
	OK(put(file, 2 * MIB, MIB));
	OK(tree_copy(tree, other, 0, file, MIB, MIB, 0, &copied));
	REFUSED(put(file, 3 * MIB, 1));
	ck_assert_uint_eq(used(), LIMIT);
}
END_TEST

START_TEST(appended_zeros_count_once)
{
	const uint64_t file = make("a", 0);

	memset(bytes, 0, PAGE);
	for (uint64_t at = 0; at < LIMIT; at += PAGE)
		OK(put(file, at, PAGE));
	REFUSED(put(file, LIMIT, PAGE));
	OK(put(file, 0, LIMIT));
}
END_TEST

START_TEST(a_clone_counts_its_data_and_not_its_holes)
{
	const uint64_t from = make("a", MIB), to = make("b", 0), far = 200 * MIB;
	uint64_t copied;

	OK(put(from, far, 2 * MIB));
	OK(tree_copy(tree, from, 0, to, 0, 2 * far, 0, &copied));
	ck_assert(copied >= MIB && copied <= far);
	REFUSED(tree_copy(tree, from, copied, to, copied, far, 0, &copied));
	OK(tree_copy(tree, from, far, to, 0, MIB, 0, &copied));
	ck_assert_uint_eq(used(), LIMIT);
}
END_TEST

START_TEST(a_snapshot_counts_only_after_a_rollback)
{
	struct tree_snapshot snapshot;

	OK(tree_allocate(tree, make("a", MIB), 0, 0, LIMIT));
	OK(tree_snapshot_make(tree, "s", &snapshot));
	OK(tree_unlink(tree, TREE_TOP, "a"));
	tree_set_quota(tree, 2 * MIB);
	(void)make("b", 2 * MIB);
	OK(tree_rollback(tree, &snapshot));
	ck_assert_uint_eq(used(), LIMIT);
}
END_TEST

START_TEST(a_full_disk_takes_nothing_of_the_quota)
{
	const uint64_t file = make("a", 0);
	uint64_t size = 0;
	int r;

	tree_set_quota(tree, 1024 * MIB);
	ck_assert_int_eq(tree_allocate(tree, file, 0, 0, 512 * MIB), -ENOSPC);
	while ((r = put(file, size, MIB)) == 0)
		size += MIB;
	ck_assert_int_eq(r, -ENOSPC);
	ck_assert_uint_eq(used(), size);
}
END_TEST

struct writer {
	pthread_t thread;
	uint64_t inode; /* 0: it appends atoms */
	uint64_t size;
	int result;
};

static void *fill(void *arg)
{
	struct writer *writer = arg;

	while ((writer->result = writer->inode ? put(writer->inode, writer->size, PAGE)
					       : put_atom(PAGE)) == 0)
		writer->size += PAGE;
	return nullptr;
}

START_TEST(racing_writers_share_exactly_the_quota)
{
	struct writer writers[THREADS] = {{.inode = 0}};
	uint64_t sum = 0;

	for (int i = 1; i < THREADS; i++)
		writers[i].inode = make(nullptr, 0);
	for (int i = 0; i < THREADS; i++)
		OK(pthread_create(&writers[i].thread, nullptr, fill, &writers[i]));
	for (int i = 0; i < THREADS; i++)
		OK(pthread_join(writers[i].thread, nullptr));
	for (int i = 0; i < THREADS; i++) {
		REFUSED(writers[i].result);
		(void)fill(&writers[i]); /* a write in progress may have counted twice */
		sum += writers[i].size;
	}
	ck_assert_uint_eq(sum, LIMIT);
}
END_TEST

static void *count_until(void *arg)
{
	const atomic_bool *stop = arg;

	do {
		mutex_lock(&tree->log->lock);
		allocated_forget(tree->log);
		mutex_unlock(&tree->log->lock);
	} while (allocated_count(tree->log) == 0 && !atomic_load(stop));
	return nullptr;
}

START_TEST(the_scan_is_exact_while_files_change)
{
	static uint64_t inodes[FILES];
	atomic_bool stop = false;
	pthread_t thread;

	tree_set_quota(tree, 0);
	for (size_t i = 0; i < FILES; i++)
		inodes[i] = make(nullptr, PAGE + 1);
	OK(tree_flush(tree));
	OK(tree_checkpoint(tree, true));
	OK(pthread_create(&thread, nullptr, count_until, &stop));
	for (size_t i = 0; i < FILES; i++) {
		resize(inodes[i * 7 % FILES], 1);
		atomic_store(&stop, i > FILES / 10);
	}
	OK(pthread_join(thread, nullptr));
	tree_set_quota(tree, LIMIT);
	ck_assert_uint_eq(used(), FILES * PAGE);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("quota");
	TCase *tcase = tcase_create("quota");
	tcase_set_timeout(tcase, 300);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, above_the_quota_only_growth_fails);
	tcase_add_test(tcase, an_unlinked_file_counts_until_it_is_closed);
	tcase_add_test(tcase, fallocate_counts_once_and_its_pages_stay_writable);
	tcase_add_test(tcase, appended_zeros_count_once);
	tcase_add_test(tcase, a_clone_counts_its_data_and_not_its_holes);
	tcase_add_test(tcase, a_snapshot_counts_only_after_a_rollback);
	tcase_add_test(tcase, a_full_disk_takes_nothing_of_the_quota);
	tcase_add_test(tcase, racing_writers_share_exactly_the_quota);
	tcase_add_test(tcase, the_scan_is_exact_while_files_change);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
