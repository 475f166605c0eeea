/* Long reads of contiguous files: what they ask of the disk, and that read-ahead changes no result. */
#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/disk.h"
#include "tests/lib/tree_fixture.h"
#include "tests/lib/wait.h"
#include "tree/core.h"

constexpr int MIB = 1 << 20;
constexpr int FILE_MIB = 32;
constexpr int SIZE = FILE_MIB * MIB;
constexpr int STEP = 128 << 10;

static struct disk *disk;
static const struct disk_ops *plain_ops;
static struct disk_ops hooked_ops;
static struct engine *engine;
static struct tree *tree;
static uint64_t inode;
static uint8_t *model;
static atomic_size_t requests, loaded;
static atomic_size_t ahead;    /* bytes in requests that are longer than a STEP needs */
static const uint8_t *corrupt; /* the disk misreads these 16 bytes of MODEL */

static int hooked_read(struct disk_file *part, void *data, size_t size, uint64_t offset,
		       size_t *ret)
{
	const int r = plain_ops->read(part, data, size, offset, ret);
	uint8_t *found = r == 0 && corrupt ? memmem(data, *ret, corrupt, 16) : nullptr;

	if (found)
		*found ^= 1;
	if (size >= ENGINE_PAGE_SIZE) {
		requests++;
		loaded += size;
		ahead += size > STEP + ENGINE_PAGE_SIZE ? size : 0;
	}
	return r;
}

static void store_open(bool threads)
{
	engine = open_engine(disk, nullptr);
	tree = open_tree(engine, &(struct tree_options){.no_flusher = !threads});
	requests = loaded = ahead = 0;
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

/* No two words are alike. */
static void write_range(size_t offset, size_t size)
{
	static uint64_t word;

	for (size_t at = offset; at < offset + size; at += sizeof(word), word++)
		memcpy(model + at, &word, sizeof(word));
	OK(tree_write(tree, inode, model + offset, size, offset, 0));
}

/* On the disk, GAP bytes of another file follow each MiB. */
static void make_store(bool threads, size_t gap)
{
	model = malloc(SIZE);
	corrupt = nullptr;
	OK(disk_memory_new((uint64_t)4096 * MIB, &disk));
	plain_ops = disk->ops;
	hooked_ops = *plain_ops;
	hooked_ops.read = hooked_read;
	disk->ops = &hooked_ops;
	OK(engine_format(disk, nullptr, nullptr));
	store_open(false);
	inode = make_file("file");
	const uint64_t other = make_file("other");
	for (size_t at = 0; at < SIZE; at += MIB) {
		write_range(at, MIB);
		OK(tree_write(tree, other, model, gap, at, 0));
	}
	store_close();
	store_open(threads);
}

static void teardown(void)
{
	store_close();
	disk_free(disk);
	free(model);
}

static int check_read(size_t offset, size_t size)
{
	uint8_t *data = malloc(size);
	size_t got;

	const int r = tree_read(tree, inode, data, size, offset, &got);
	ck_assert_uint_eq(got, r == 0 ? size : 0);
	OK(memcmp(data, model + offset, got));
	free(data);
	return r;
}

static void scan(size_t from_mib, size_t to_mib)
{
	for (size_t at = from_mib * MIB; at < to_mib * MIB; at += STEP)
		OK(check_read(at, STEP));
}

START_TEST(a_scan_loads_its_own_bytes_once_in_long_requests)
{
	make_store(false, _i ? MIB : 0);
	scan(0, 2);
	requests = loaded = ahead = 0;
	scan(2, FILE_MIB);
	ck_assert_uint_le(requests, FILE_MIB + 4);
	ck_assert_uint_le(loaded, SIZE - (_i ? 0 : 2 * MIB - STEP));
}
END_TEST

START_TEST(threads_load_one_window_ahead)
{
	make_store(true, 0);
	scan(0, 4);
	while (loaded < 4 * MIB + READ_WINDOW_MAX)
		poll_pause();
	OK(tree_close(tree, nullptr));
	ck_assert_uint_le(loaded, 5 * MIB + READ_WINDOW_MAX);
	tree = nullptr;
}
END_TEST

START_TEST(random_reads_load_nothing_ahead)
{
	static const size_t places[] = {17, 3, 29, 11, 9, 23};

	make_store(false, 0);
	for (size_t i = 0; i < ARRAY_SIZE(places); i++)
		scan(places[i], places[i] + 2);
	ck_assert_uint_eq(ahead, 0);
}
END_TEST

START_TEST(the_buffers_of_a_reader_that_has_left_expire)
{
	struct extent_map map;

	make_store(false, 0);
	OK(index_extent_map(tree->index, inode, 0, &map));
	read_buffers_announce(tree->files, map.extents[0].pointer + SIZE + MIB, SIZE, true);
	scan(0, 8);
	ck_assert_uint_eq(ahead, 0); /* no buffer is free */
	scan(8, FILE_MIB);
	ck_assert_uint_ge(ahead, 4 * MIB);
}
END_TEST

START_TEST(a_reader_sees_changes_within_its_window)
{
	make_store(true, 0);
	scan(0, 4);
	write_range(4 * MIB + 800, 80);
	write_range((size_t)5 * MIB, MIB);
	write_range(7 * MIB + 800, 80);
	scan(4, 7);
	OK(tree_sync(tree, inode, nullptr, nullptr));
	scan(7, 9);
	OK(tree_collect_all(tree));
	scan(9, FILE_MIB);
}
END_TEST

START_TEST(a_long_read_takes_one_request)
{
	make_store(false, 0);
	OK(check_read(0, 1));
	requests = 0; /* the metadata is loaded now */
	OK(check_read((size_t)20 * MIB, MIB));
	ck_assert_uint_eq(requests, 1);
}
END_TEST

START_TEST(a_corrupt_page_fails_only_its_own_read)
{
	const size_t bad = 6 * MIB + 3 * STEP;

	make_store(false, 0);
	corrupt = model + bad + STEP / 2;
	for (size_t at = 0; at < SIZE; at += STEP)
		ck_assert_int_eq(check_read(at, STEP), at == bad ? -EBADMSG : 0);
}
END_TEST

static void *scan_all(void *arg)
{
	scan(0, FILE_MIB);
	return arg;
}

START_TEST(readers_share_buffers_during_a_collection)
{
	pthread_t threads[3];

	make_store(true, 0);
	write_range(0, SIZE / 4);
	OK(tree_sync(tree, inode, nullptr, nullptr));
	for (size_t i = 0; i < ARRAY_SIZE(threads); i++)
		OK(pthread_create(&threads[i], nullptr, scan_all, nullptr));
	OK(tree_collect_all(tree));
	for (size_t i = 0; i < ARRAY_SIZE(threads); i++)
		OK(pthread_join(threads[i], nullptr));
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("read_ahead");
	TCase *tests = tcase_create("all");
	tcase_set_timeout(tests, 120);
	tcase_add_checked_fixture(tests, nullptr, teardown);
	tcase_add_loop_test(tests, a_scan_loads_its_own_bytes_once_in_long_requests, 0, 2);
	tcase_add_test(tests, threads_load_one_window_ahead);
	tcase_add_test(tests, random_reads_load_nothing_ahead);
	tcase_add_test(tests, the_buffers_of_a_reader_that_has_left_expire);
	tcase_add_test(tests, a_reader_sees_changes_within_its_window);
	tcase_add_test(tests, a_long_read_takes_one_request);
	tcase_add_test(tests, a_corrupt_page_fails_only_its_own_read);
	tcase_add_test(tests, readers_share_buffers_during_a_collection);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
