/* The block cache's disk: sparse files, the saved index, pins and the budget. */
#include <check.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fd.h"
#include "cloud/read/block_cache.h"
#include "cloud/read/block_cache_index.h"
#include "tests/lib/temp_dir.h"

#define OK(call) ck_assert_int_eq(call, 0)
constexpr size_t CHUNK = 256 << 10;
constexpr size_t BLOCK = 4 * CHUNK;
constexpr size_t DISK = BLOCK + CACHE_FILE_HEADER_SIZE;

static const struct uuid segment = {{1}};
static char dir[TEMP_DIR_SIZE];
static int dir_fd;
static struct block_store *store;
static struct block_cache *cache;
static atomic_uint budget_blocks;
static uint8_t bytes[BLOCK]; /* of every block */

static bool budget(void *, uint64_t, struct block_cache_budget *ret)
{
	ret->size_max = ret->reach = atomic_load(&budget_blocks) * DISK;
	return true;
}

static bool is_removed(void *, const struct uuid *uuid)
{
	return !uuid_equal(uuid, &segment);
}

static void resize(unsigned blocks)
{
	atomic_store(&budget_blocks, blocks);
	block_cache_fit(cache, 0);
}

static void open_cache(void)
{
	const struct block_cache_options options = {.dir = dir,
						    .server = "1",
						    .size_max = DISK,
						    .block_size = BLOCK,
						    .budget = budget,
						    .is_removed = is_removed};

	OK(block_cache_open(&options, store, nullptr, &cache));
	block_cache_fit(cache, 0);
}

static void setup(void)
{
	for (size_t i = 0; i < BLOCK; i++)
		bytes[i] = (uint8_t)(i + i / 251 + i / CHUNK);
	temp_dir_make(dir);
	OK(block_store_memory_new(BLOCK, &store));
	atomic_store(&budget_blocks, 8);
	open_cache();
	dir_fd = dup(cache->dir_fd);
}

static void teardown(void)
{
	block_cache_close(cache);
	block_store_free(store);
	fd_close(&dir_fd);
	temp_dir_remove(dir);
}

static void put_chunks(unsigned block, size_t first, size_t count)
{
	struct cache_file file = {.head.size = BLOCK};
	const struct cache_piece piece = {.data = bytes + first * CHUNK,
					  .size = count * CHUNK,
					  .partial = true,
					  .from = first * CHUNK};

	(void)block_key_of_block(&segment, block * BLOCK, file.key);
	mutex_lock(&cache->lock);
	OK(cache_write(cache, &file, &piece, false));
	mutex_unlock(&cache->lock);
}

static uint64_t held(unsigned block)
{
	return block_cache_held(cache, &segment, block * BLOCK, (block + 1) * BLOCK);
}

static int read_range(uint64_t offset, size_t size)
{
	static uint8_t data[BLOCK];
	const int r = block_cache_read_range(cache, &segment, offset, data, size);

	ck_assert(r < 0 || memcmp(data, bytes + offset % BLOCK, size) == 0);
	return r;
}

static struct block_cache_status status_now(void)
{
	struct block_cache_status status;

	block_cache_status(cache, &status);
	return status;
}

static void spoil(const char *name, off_t offset)
{
	CLEANUP(fd_close) int fd = openat(dir_fd, name, O_WRONLY | O_CLOEXEC);

	ck_assert_int_eq(pwrite(fd, "spoilt", 6, offset), 6);
}

/* Copies the index, for a later crash() that loses what was saved meanwhile. */
static void keep_index(void)
{
	uint8_t data[4096];
	size_t size;
	CLEANUP(fd_close) int from = openat(dir_fd, CACHE_INDEX, O_RDONLY | O_CLOEXEC);
	CLEANUP(fd_close) int to = openat(dir_fd, "kept", O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

	OK(fd_read_at(from, data, sizeof(data), 0, &size));
	OK(fd_write(to, data, size));
}

static void crash(void)
{
	block_cache_close(cache);
	OK(renameat(dir_fd, "kept", dir_fd, CACHE_INDEX));
}

enum { CLEAN, CRASHED, INDEX_DAMAGED, RESTARTS };

START_TEST(chunks_share_a_file_and_survive_a_restart)
{
	put_chunks(0, 3, 1);
	block_cache_close(cache);
	open_cache();
	keep_index();
	put_chunks(0, 1, 1);
	put_chunks(0, 0, 2);
	if (_i == CRASHED)
		crash();
	else
		block_cache_close(cache);
	if (_i == INDEX_DAMAGED)
		spoil(CACHE_INDEX, 50);
	open_cache();
	ck_assert_uint_eq(held(0), 3 * CHUNK);
	ck_assert_uint_eq(status_now().bytes, DISK - CHUNK);
	OK(read_range(7, 2 * CHUNK - 7));
	OK(read_range(3 * CHUNK, CHUNK));
	ck_assert_int_eq(read_range(2 * CHUNK - 1, 2), -ENOENT);

	OK(block_cache_put(cache, &segment, 0, bytes, BLOCK, BLOCK));
	OK(read_range(0, BLOCK));
	ck_assert_uint_eq(block_cache_drop(cache, &segment, 5, 6), DISK);
	ck_assert_uint_eq(status_now().bytes, 0);
}
END_TEST

START_TEST(only_a_read_opens_a_file_that_the_index_lists)
{
	char key[BLOCK_KEY_MAX + 1], name[CACHE_FILE_NAME_SIZE];

	put_chunks(0, 1, 1);
	block_cache_close(cache);
	spoil(cache_file_name(block_key_of_block(&segment, 0, key), name), 0);
	open_cache();
	ck_assert_uint_eq(status_now().damaged, 0);
	ck_assert_int_eq(read_range(CHUNK, 1), -ENOENT);
	ck_assert_uint_eq(status_now().damaged, 1);
}
END_TEST

/* As 0.5.0 wrote it: under the key of a delta, and without page checksums. */
START_TEST(a_chunk_of_an_older_version_is_read_and_verified)
{
	const struct block_key key = {
		.kind = BLOCK_KEY_DELTA, .segment = segment, .from = CHUNK, .to = 2 * CHUNK};
	struct cache_header header = {
		.file.head = {.size = CHUNK, .hash = hash_of(bytes + CHUNK, CHUNK)},
		.chunks = CACHE_WHOLE};
	uint8_t encoded[CACHE_FILE_HEADER_SIZE];
	char name[CACHE_FILE_NAME_SIZE];

	put_chunks(0, 0, 1);
	block_cache_close(cache);
	(void)cache_file_name(block_key_format(&key, header.file.key), name);
	cache_file_encode(&header, encoded);
	CLEANUP(fd_close) int fd = openat(dir_fd, name, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
	OK(fd_write(fd, encoded, sizeof(encoded)));
	OK(fd_write(fd, bytes + CHUNK, CHUNK));
	open_cache();
	for (int reads = 0; reads < 2 * _i; reads++)
		OK(read_range(0, 2 * CHUNK));
	spoil(name, CACHE_FILE_HEADER_SIZE);
	ck_assert_int_eq(read_range(CHUNK, 1), -ENOENT);
}
END_TEST

/* As for fsck, whose reader knows no lengths. The bucket has lost the block. */
START_TEST(lent_chunks_stay_readable_beside_new_ones)
{
	const struct block_cache_options options = {
		.lent = dir, .server = "1", .block_size = BLOCK, .temporary = true};
	const struct cloud_reader_options reading = {.block_size = BLOCK, .chunks = true};
	static uint8_t data[3 * CHUNK];
	struct remote_reader *reader;
	size_t got;

	put_chunks(0, 1, 1);
	block_cache_close(cache);
	OK(block_cache_open(&options, store, nullptr, &cache));
	put_chunks(0, 0, 1);
	put_chunks(0, 2, 1);
	ck_assert_uint_eq(held(0), sizeof(data));
	OK(cloud_reader_new(cache, store, &reading, &reader));
	OK(reader->ops->read(reader, &segment, data, sizeof(data), 0, &got, nullptr));
	ck_assert(got == sizeof(data) && memcmp(data, bytes, got) == 0);
	cloud_reader_free(reader);
}
END_TEST

START_TEST(a_lack_of_descriptors_removes_no_file)
{
	const struct block_cache_options options = {.dir = dir, .server = "1", .block_size = BLOCK};
	struct rlimit before;
	int r = -EMFILE;

	put_chunks(0, 1, 1);
	block_cache_close(cache);
	OK(unlinkat(dir_fd, CACHE_INDEX, 0));
	OK(getrlimit(RLIMIT_NOFILE, &before));
	for (struct rlimit few = {0, before.rlim_max}; r == -EMFILE; few.rlim_cur++) {
		OK(setrlimit(RLIMIT_NOFILE, &few));
		r = block_cache_open(&options, store, nullptr, &cache);
	}
	OK(setrlimit(RLIMIT_NOFILE, &before));
	OK(r);
	OK(read_range(CHUNK, CHUNK));
}
END_TEST

START_TEST(a_smaller_budget_takes_what_was_read_once)
{
	for (unsigned block = 0; block < 20; block++) {
		put_chunks(block, 0, 4);
		for (unsigned reads = block < 2 ? 2 : 1; reads > 0; reads--)
			OK(read_range(block * BLOCK, BLOCK));
	}
	block_cache_close(cache);
	open_cache();
	ck_assert_uint_eq(status_now().blocks, 8);
	ck_assert_uint_eq(block_cache_hot_since(cache, 0), 2 * DISK);
	ck_assert_uint_eq(block_cache_hot_since(cache, UINT64_MAX), 0);
	block_cache_touch(cache, &segment, 14 * BLOCK, 15 * BLOCK);
	resize(3);
	ck_assert_uint_eq(status_now().blocks, 3);
	ck_assert_uint_eq(held(0) + held(1) + held(14), 3 * BLOCK);
}
END_TEST

START_TEST(pins_outlast_an_empty_budget_and_a_crash)
{
	const struct cache_chunks pins[] = {{{segment, BLOCK}, 1}, {{segment, 0}, 1}};

	put_chunks(0, 0, 1);
	put_chunks(2, 0, 1);
	OK(block_cache_set_pins(cache, pins, 2));
	resize(0);
	OK(block_cache_put(cache, &segment, BLOCK, bytes, 100, 100));
	OK(block_cache_flush_pins(cache));
	keep_index();
	crash();
	open_cache();
	ck_assert_uint_eq(block_cache_drop(cache, &segment, 0, 3 * BLOCK), 0);
	OK(read_range(0, CHUNK));
	OK(read_range(BLOCK, 100));
	OK(block_cache_set_pins(cache, pins, 1));
	resize(0);
	ck_assert_uint_eq(held(0) + held(1) + held(2), 100);
}
END_TEST

START_TEST(only_the_pinned_chunks_of_a_block_are_exempt)
{
	const struct cache_chunks pins[] = {{{segment, 0}, 1}, {{segment, 0}, 4}};
	char key[BLOCK_KEY_MAX + 1], name[CACHE_FILE_NAME_SIZE];
	struct stat st;

	OK(block_cache_set_pins(cache, pins, 2));
	OK(block_cache_put(cache, &segment, 0, bytes, BLOCK, BLOCK));
	OK(block_cache_flush_pins(cache));
	keep_index(); /* which lists the whole block */
	ck_assert_uint_eq(status_now().pinned, DISK - 2 * CHUNK);
	block_cache_trim(cache, &(struct cache_chunks){{segment, 0}, 2});
	ck_assert_uint_eq(held(0), 3 * CHUNK);
	resize(0);
	ck_assert_uint_eq(status_now().bytes, DISK - 2 * CHUNK);
	OK(fstatat(dir_fd, cache_file_name(block_key_of_block(&segment, 0, key), name), &st, 0));
	ck_assert_uint_lt((size_t)st.st_blocks * 512, 3 * CHUNK);
	crash();
	open_cache();
	block_cache_verify(cache, &segment, 0, BLOCK);
	ck_assert_uint_eq(held(0), 2 * CHUNK);
	OK(read_range(0, CHUNK));
	OK(read_range(2 * CHUNK, CHUNK));
}
END_TEST

START_TEST(a_torn_pinned_file_fails_its_verification)
{
	char key[BLOCK_KEY_MAX + 1], name[CACHE_FILE_NAME_SIZE];

	put_chunks(0, 0, 1);
	put_chunks(0, 2, 1);
	put_chunks(1, 1, 2);
	spoil(cache_file_name(block_key_of_block(&segment, 0, key), name), 3 * CHUNK);
	OK(block_cache_set_pins(cache, &(struct cache_chunks){{segment, 0}, 5}, 1));
	OK(block_cache_flush_pins(cache));
	block_cache_close(cache); /* which must not vouch for the file */
	open_cache();
	block_cache_verify(cache, &segment, 0, 2 * BLOCK);
	ck_assert_uint_eq(held(0), 0);
	ck_assert_uint_eq(held(1), 2 * CHUNK);
}
END_TEST

START_TEST(a_sweep_drops_removed_segments)
{
	put_chunks(0, 0, 4);
	OK(block_cache_put(cache, &(struct uuid){{2}}, 0, bytes, BLOCK, BLOCK));
	put_chunks(1, 0, 4);
	mutex_lock(&cache->lock);
	cache_sweep(cache, 0);
	ck_assert_uint_eq(cache->table.by_id.count, 3);
	cache_sweep(cache, UINT64_MAX);
	mutex_unlock(&cache->lock);
	ck_assert_uint_eq(status_now().blocks, 2);
	ck_assert_uint_eq(held(0) + held(1), 2 * BLOCK);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("block_cache_ranges");
	TCase *tcase = tcase_create("block_cache_ranges");
	tcase_set_timeout(tcase, 120);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_loop_test(tcase, chunks_share_a_file_and_survive_a_restart, 0, RESTARTS);
	tcase_add_test(tcase, only_a_read_opens_a_file_that_the_index_lists);
	tcase_add_loop_test(tcase, a_chunk_of_an_older_version_is_read_and_verified, 0, 2);
	tcase_add_test(tcase, lent_chunks_stay_readable_beside_new_ones);
	tcase_add_test(tcase, a_lack_of_descriptors_removes_no_file);
	tcase_add_test(tcase, a_smaller_budget_takes_what_was_read_once);
	tcase_add_test(tcase, pins_outlast_an_empty_budget_and_a_crash);
	tcase_add_test(tcase, a_torn_pinned_file_fails_its_verification);
	tcase_add_test(tcase, only_the_pinned_chunks_of_a_block_are_exempt);
	tcase_add_test(tcase, a_sweep_drops_removed_segments);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
