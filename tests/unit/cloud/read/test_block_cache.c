/* The cache of blocks: what is read is what was put, whatever the disk, the remote and other threads do. */
#include <check.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cloud/read/block_cache.h"
#include "cloud/read/reader.h"
#include "tests/lib/fault_alloc.h"
#include "tests/lib/faulty_store.h"
#include "tests/lib/temp_dir.h"
#include "tests/lib/wait.h"

#define U "01234567-89ab-cdef-0123-456789abcdef"

constexpr int BLOCK = 64 << 10;
constexpr int DISK = BLOCK + 4096;

static char dir[TEMP_DIR_SIZE];
static struct block_store *memory, *store; /* the remote, and what the cache sees of it */
static struct block_cache *cache;
static struct faulty_options faults;

static char *key_of(unsigned number, char key[static BLOCK_KEY_MAX + 1])
{
	(void)snprintf(key, BLOCK_KEY_MAX + 1, "wal/" U "/%020u", number * BLOCK);
	return key;
}

static void fill(unsigned number, uint8_t data[static BLOCK])
{
	uint64_t x = number * UINT64_C(0x9e3779b97f4a7c15) + 1;
	for (size_t i = 0; i < BLOCK; i += 8) {
		x = x * UINT64_C(6364136223846793005) + 1442695040888963407U;
		memcpy(data + i, &x, 8);
	}
}

static void put_blocks(unsigned count)
{
	static uint8_t data[BLOCK];
	char key[BLOCK_KEY_MAX + 1];
	for (unsigned i = 0; i < count; i++) {
		fill(i, data);
		ck_assert_int_eq(block_store_put(memory, key_of(i, key), data, BLOCK, i, nullptr),
				 0);
	}
}

static void open_cache(unsigned blocks)
{
	struct reterr err = {};
	const struct block_cache_options options = {.dir = dir,
						    .server = "1",
						    .size_max = (uint64_t)blocks * DISK,
						    .block_size = BLOCK};
	int r = block_cache_open(&options, store, &err, &cache);
	ck_assert_msg(r == 0, "%s", err.text);
}

static void setup(void)
{
	temp_dir_make(dir);
	faults = (struct faulty_options){.seed = 1};
	ck_assert_int_eq(block_store_memory_new(64 << 20, &memory), 0);
	ck_assert_int_eq(faulty_store_new(memory, &faults, &store), 0);
	ck_assert_int_eq(block_store_counting_new(store, &store), 0);
	ck_assert_int_eq(block_store_verifying_new(store, &store), 0);
	put_blocks(40);
}

static void teardown(void)
{
	block_cache_close(cache);
	block_store_free(store);
	block_store_free(memory);
	temp_dir_remove(dir);
}

static uint64_t gets(void)
{
	struct block_store_status status;
	block_store_status(store, &status);
	return status.requests[BLOCK_REQUEST_GET];
}

static struct block_cache_status status_now(void)
{
	struct block_cache_status status;
	block_cache_status(cache, &status);
	return status;
}

static void check_read(unsigned number, uint64_t offset, size_t size)
{
	uint8_t want[BLOCK], *have = malloc(size + 1);
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head;
	struct reterr err = {};
	size_t got;
	fill(number, want);
	int r = block_cache_read(cache, key_of(number, key), have, size, offset, &got, &head, &err);
	ck_assert_msg(r == 0, "%s", err.text);
	size_t rest = offset < BLOCK ? BLOCK - (size_t)offset : 0;
	ck_assert_uint_eq(got, size < rest ? size : rest);
	if (got)
		ck_assert_mem_eq(have, want + offset, got);
	ck_assert_uint_eq(head.size, BLOCK);
	ck_assert_uint_eq(head.first_frame, number);
	free(have);
}

/* Whether the cache's table has a file of KEY. A block that is only in memory does not count. */
static bool is_kept(const char *key)
{
	struct hash id = hash_of(key, strlen(key));
	mutex_lock(&cache->lock);
	bool kept = cache_table_find(&cache->table, &id) != nullptr;
	mutex_unlock(&cache->lock);
	return kept;
}

static char *path_of(unsigned number, char path[static 512])
{
	char key[BLOCK_KEY_MAX + 1], name[CACHE_FILE_NAME_SIZE];
	if (!is_kept(key_of(number, key)))
		return nullptr;
	(void)snprintf(path, 512, "%s/cloud_page_cache/%s/%s", dir, cache->name,
		       cache_file_name(key, name));
	return path;
}

/* All bytes of files below the cache's directory but the export, and their number. */
static uint64_t disk_bytes(unsigned *ret_files)
{
	char path[512];
	uint64_t bytes = 0;
	unsigned files = 0;
	(void)snprintf(path, sizeof(path), "%s/cloud_page_cache/server_1", dir);
	DIR *d = opendir(path);
	ck_assert_ptr_nonnull(d);
	const struct dirent *entry;
	while ((entry = readdir(d)) != nullptr) {
		struct stat st;
		if (entry->d_name[0] == '.' || strstr(entry->d_name, "mappings") ||
		    fstatat(dirfd(d), entry->d_name, &st, AT_SYMLINK_NOFOLLOW) < 0)
			continue;
		bytes += (uint64_t)(st.st_size + 4095) / 4096 * 4096;
		files++;
	}
	(void)closedir(d);
	if (ret_files)
		*ret_files = files;
	return bytes;
}

/* ---- One reader ---- */

START_TEST(a_block_is_fetched_once)
{
	open_cache(10);
	check_read(3, 0, BLOCK);
	check_read(3, 0, 10);
	check_read(3, 1000, 5000);
	check_read(3, BLOCK - 5, 10);
	check_read(3, BLOCK, 10);
	check_read(3, UINT64_MAX, 10);
	check_read(3, 7, 0);
	ck_assert_uint_eq(gets(), 1);
	struct block_cache_status status = status_now();
	ck_assert_uint_eq(status.misses, 1);
	ck_assert_uint_eq(status.hits, 6);
	ck_assert_uint_eq(status.blocks, 1);
	ck_assert_uint_eq(status.bytes, DISK);
	ck_assert_uint_eq(disk_bytes(nullptr), DISK);
}
END_TEST

START_TEST(it_survives_a_restart)
{
	open_cache(10);
	for (unsigned i = 0; i < 5; i++)
		check_read(i, 0, 100);
	block_cache_close(cache);
	open_cache(10);
	ck_assert_uint_eq(status_now().blocks, 5);
	for (unsigned i = 0; i < 5; i++)
		check_read(i, 0, BLOCK);
	ck_assert_uint_eq(gets(), 5);
	ck_assert_uint_eq(status_now().hits, 5);

	/* A smaller limit holds at once. */
	block_cache_close(cache);
	open_cache(2);
	ck_assert_uint_eq(status_now().blocks, 2);
	ck_assert_uint_le(disk_bytes(nullptr), 2 * DISK);
}
END_TEST

START_TEST(modes_are_private)
{
	char path[512];
	struct stat st;
	(void)umask(0);
	open_cache(10);
	check_read(1, 0, 1);
	ck_assert_int_eq(stat(path_of(1, path), &st), 0);
	ck_assert_uint_eq(st.st_mode & 07777, 0600);
	(void)snprintf(path, sizeof(path), "%s/cloud_page_cache/server_1", dir);
	ck_assert_int_eq(stat(path, &st), 0);
	ck_assert_uint_eq(st.st_mode & 07777, 0700);
	(void)snprintf(path, sizeof(path), "%s/cloud_page_cache", dir);
	ck_assert_int_eq(stat(path, &st), 0);
	ck_assert_uint_eq(st.st_mode & 07777, 0700);
}
END_TEST

START_TEST(missing_objects)
{
	char data[4];
	size_t got = 7;
	struct reterr err = {};
	open_cache(10);
	const char *key = "wal/" U "/00000000009999999999";
	ck_assert_int_eq(block_cache_read(cache, key, data, 4, 0, &got, nullptr, &err), -ENOENT);
	ck_assert_uint_eq(got, 7);
	ck_assert_ptr_nonnull(strstr(err.text, key));
	ck_assert_int_eq(block_cache_read(cache, "../x", data, 4, 0, &got, nullptr, &err), -EINVAL);
	block_cache_want(cache, "../x");
	ck_assert(!is_kept(key));
	ck_assert_uint_eq(status_now().blocks, 0);
	/* Nothing remembers that: once it is there, it is read. */
	ck_assert_int_eq(block_store_put(memory, key, "abc", 3, BLOCK_NO_FRAME, nullptr), 0);
	ck_assert_int_eq(block_cache_read(cache, key, data, 4, 0, &got, nullptr, &err), 0);
	ck_assert_uint_eq(got, 3);
}
END_TEST

START_TEST(errors_pass)
{
	static const int codes[] = {-EACCES, -ETIMEDOUT, -EIO, -EBADMSG, -EAGAIN};
	char data[4], key[BLOCK_KEY_MAX + 1];
	size_t got;
	struct block_store *faulty;
	open_cache(10);
	block_cache_close(cache);
	block_store_free(store);
	ck_assert_int_eq(faulty_store_new(memory, &faults, &faulty), 0);
	store = faulty;
	open_cache(10);
	for (size_t i = 0; i < ARRAY_SIZE(codes); i++) {
		struct reterr err = {};
		faulty_store_set_down(faulty, codes[i]);
		ck_assert_int_eq(
			block_cache_read(cache, key_of(1, key), data, 4, 0, &got, nullptr, &err),
			codes[i]);
		ck_assert_str_eq(err.text, "simulated: the remote is unreachable");
	}
	faulty_store_set_down(faulty, 0);
	check_read(1, 0, BLOCK);
}
END_TEST

START_TEST(an_object_larger_than_a_block)
{
	static uint8_t data[BLOCK + 1];
	size_t got;
	struct reterr err = {};
	open_cache(10);
	ck_assert_int_eq(block_store_put(memory, "owner", data, sizeof(data), 0, nullptr), 0);
	ck_assert_int_eq(block_cache_read(cache, "owner", data, 4, 0, &got, nullptr, &err), -EFBIG);
}
END_TEST

/* ---- The limit ---- */

START_TEST(the_limit_holds)
{
	open_cache(7);
	for (unsigned i = 0; i < 40; i++) {
		check_read(i, 0, 100);
		ck_assert_uint_le(disk_bytes(nullptr), 7 * DISK);
	}
	ck_assert_uint_eq(status_now().blocks, 7);
	ck_assert_uint_eq(status_now().evictions, 33);
}
END_TEST

/*
 * The cache cannot hold a single block: reads still work, from memory if possible, and nothing is
 * on disk.
 */
START_TEST(reads_work_without_cache_space)
{
	open_cache(1);
	block_cache_close(cache);
	const struct block_cache_options options = {
		.dir = dir, .server = "1", .size_max = BLOCK, .block_size = BLOCK};
	ck_assert_int_eq(block_cache_open(&options, store, nullptr, &cache), 0);
	for (unsigned i = 0; i < 20; i++) {
		for (uint64_t at = 0; at < BLOCK; at += 4096)
			check_read(i, at, 4096);
	}
	ck_assert_uint_eq(gets(), 20);
	unsigned files;
	(void)disk_bytes(&files);
	ck_assert_uint_eq(files, 0);
	ck_assert_uint_eq(status_now().blocks, 0);
}
END_TEST

/* Simulates a full disk with RLIMIT_FSIZE. */
START_TEST(a_full_disk_does_not_fail_reads)
{
	open_cache(20);
	check_read(0, 0, 100);
	struct rlimit before, none = {.rlim_cur = 8192, .rlim_max = RLIM_INFINITY};
	ck_assert_int_eq(getrlimit(RLIMIT_FSIZE, &before), 0);
	none.rlim_max = before.rlim_max;
	(void)signal(SIGXFSZ, SIG_IGN);
	ck_assert_int_eq(setrlimit(RLIMIT_FSIZE, &none), 0);
	for (unsigned i = 1; i < 10; i++)
		check_read(i, 0, BLOCK);
	ck_assert_int_eq(setrlimit(RLIMIT_FSIZE, &before), 0);
	ck_assert_uint_eq(status_now().blocks, 1);
	ck_assert_uint_eq(status_now().bytes, DISK);
	ck_assert_uint_eq(disk_bytes(nullptr), DISK);
	check_read(20, 0, BLOCK);
	ck_assert_uint_eq(status_now().blocks, 2);
}
END_TEST

/* ---- Damage ---- */

static void spoil(const char *path, off_t at)
{
	uint8_t byte;
	int fd = open(path, O_RDWR | O_CLOEXEC);
	ck_assert_int_ge(fd, 0);
	ck_assert_int_eq(pread(fd, &byte, 1, at), 1);
	byte ^= 1;
	ck_assert_int_eq(pwrite(fd, &byte, 1, at), 1);
	(void)close(fd);
}

START_TEST(corrupt_blocks_are_refetched)
{
	static const off_t places[] = {0, 9, 17, 41, 135, 300, 4085, 4096, 40000, DISK - 1};
	char path[512];
	open_cache(10);
	for (size_t i = 0; i < ARRAY_SIZE(places); i++) {
		check_read(1, 0, BLOCK);
		(void)path_of(1, path);
		block_cache_close(cache);
		spoil(path, places[i]);
		uint64_t before = gets();
		open_cache(10);
		check_read(1, 5, 100);
		ck_assert_uint_eq(gets(), before + 1);
		ck_assert_uint_eq(status_now().damaged, 1);
		ck_assert_uint_eq(status_now().blocks, 1);
		ck_assert_uint_eq(disk_bytes(nullptr), DISK);
	}
}
END_TEST

/* Not only at its first use after a start: at the first since it was written, and at each later one. */
START_TEST(corruption_at_run_time_is_detected)
{
	static const off_t places[] = {4096, 40000, DISK - 1};
	char path[512];
	for (unsigned start = 0; start < 2; start++) {
		open_cache(10);
		check_read(1, 0, BLOCK);
		for (size_t i = 0; i < ARRAY_SIZE(places); i++) {
			uint64_t before = gets(), damaged = status_now().damaged;
			if (i > 0)
				check_read(1, 7, 100);
			ck_assert_uint_eq(gets(), before);
			spoil(path_of(1, path), places[i]);
			check_read(1, 5, 100);
			ck_assert_uint_eq(gets(), before + 1);
			ck_assert_uint_eq(status_now().damaged, damaged + 1);
			ck_assert_uint_eq(disk_bytes(nullptr), DISK);
		}
		block_cache_close(cache);
	}
	open_cache(10);
}
END_TEST

/* Whose cache is lent finds every file in it again, the corrupt one, too. */
START_TEST(a_borrowed_cache_is_read_only)
{
	char own[TEMP_DIR_SIZE], spoiled[512], gone[512];
	unsigned files;
	open_cache(10);
	for (unsigned i = 0; i < 5; i++)
		check_read(i, 0, BLOCK);
	(void)path_of(3, spoiled);
	(void)path_of(4, gone);
	block_cache_close(cache);
	spoil(spoiled, 5000);

	temp_dir_make(own);
	const struct block_cache_options options = {
		.dir = own, .lent = dir, .server = "1", .size_max = 2 * DISK, .block_size = BLOCK};
	ck_assert_int_eq(block_cache_open(&options, store, nullptr, &cache), 0);
	ck_assert_int_eq(unlink(gone), 0); /* by the other one */
	for (unsigned i = 0; i < 3; i++)
		check_read(i, 0, BLOCK);
	ck_assert_uint_eq(gets(), 5);
	for (unsigned i = 3; i < 20; i++)
		check_read(i, 0, BLOCK);
	ck_assert_uint_eq(gets(), 5 + 17);
	ck_assert_uint_le(status_now().bytes, 2 * DISK);
	for (unsigned i = 0; i < 3; i++)
		check_read(i, 0, BLOCK);
	ck_assert_uint_eq(gets(), 5 + 17);
	block_cache_close(cache);
	temp_dir_remove(own);
	ck_assert_uint_eq(disk_bytes(&files), 4 * DISK);
	ck_assert_uint_eq(files, 4);
	open_cache(10);
	ck_assert_uint_eq(status_now().blocks, 4);
}
END_TEST

START_TEST(a_temporary_cache_has_no_names)
{
	char own[TEMP_DIR_SIZE];

	temp_dir_make(own);
	const struct block_cache_options options = {.dir = _i ? own : nullptr,
						    .server = "1",
						    .size_max = 4 * DISK,
						    .block_size = BLOCK,
						    .temporary = true};
	ck_assert_int_eq(block_cache_open(&options, store, nullptr, &cache), 0);
	for (unsigned i = 0; i < 9; i++)
		check_read(i % 3, 0, BLOCK);
	ck_assert_uint_eq(gets(), 3);
	for (unsigned i = 3; i < 20; i++)
		check_read(i, 0, BLOCK);
	ck_assert_uint_le(status_now().bytes, 4 * DISK);
	ck_assert_uint_eq(status_now().damaged, 0);
	ck_assert_int_eq(rmdir(own), 0);
}
END_TEST

START_TEST(a_deleted_file_is_refetched)
{
	char path[512];
	open_cache(10);
	check_read(1, 0, 10);
	ck_assert_int_eq(unlink(path_of(1, path)), 0);
	check_read(1, 0, BLOCK);
	ck_assert_uint_eq(gets(), 2);
	ck_assert_int_eq(truncate(path_of(1, path), 5000), 0);
	check_read(1, 0, BLOCK);
	ck_assert_uint_eq(gets(), 3);
	ck_assert_uint_eq(status_now().damaged, 2);
	ck_assert_uint_eq(status_now().bytes, DISK);
}
END_TEST

START_TEST(a_strange_directory)
{
	char path[512];
	(void)snprintf(path, sizeof(path), "%s/cloud_page_cache", dir);
	ck_assert_int_eq(close(open(path, O_CREAT | O_WRONLY | O_CLOEXEC, 0600)), 0);
	open_cache(10); /* a file was in the way */
	check_read(1, 0, 10);
	block_cache_close(cache);

	static const char *const names[] = {".tmp-17", ".tmp-mappings", "README",
					    "0123456789abcdef0123456789abcdef",
					    "0123456789ABCDEF0123456789ABCDEF"};
	for (size_t i = 0; i < ARRAY_SIZE(names); i++) {
		(void)snprintf(path, sizeof(path), "%s/cloud_page_cache/server_1/%s", dir,
			       names[i]);
		ck_assert_int_eq(close(open(path, O_CREAT | O_WRONLY | O_CLOEXEC, 0600)), 0);
	}
	(void)snprintf(path, sizeof(path),
		       "%s/cloud_page_cache/server_1/1123456789abcdef0123456789abcdef", dir);
	ck_assert_int_eq(symlink("/etc/passwd", path), 0);
	open_cache(10);
	ck_assert_uint_eq(status_now().blocks, 1);
	ck_assert_uint_eq(status_now().damaged, 1);
	ck_assert_int_eq(faccessat(AT_FDCWD, path, F_OK, AT_SYMLINK_NOFOLLOW), 0);
	for (size_t i = 0; i < ARRAY_SIZE(names); i++) {
		bool ours = i < 2 || i == 3;
		(void)snprintf(path, sizeof(path), "%s/cloud_page_cache/server_1/%s", dir,
			       names[i]);
		ck_assert_msg((access(path, F_OK) < 0) == ours, "%s", names[i]);
	}
	check_read(1, 0, BLOCK);
	ck_assert_uint_eq(gets(), 1);
}
END_TEST

START_TEST(no_directory)
{
	struct reterr err = {};
	const struct block_cache_options options = {
		.dir = "/nonexistent/x", .server = "1", .block_size = BLOCK};
	cache = nullptr;
	ck_assert_int_eq(block_cache_open(&options, store, &err, &cache), -ENOENT);
	ck_assert_ptr_nonnull(strstr(err.text, "/nonexistent/x"));
}
END_TEST

/*
 * A process killed at any moment leaves no entry that is trusted but wrong, and does not exceed the
 * limit.
 */
START_TEST(a_killed_process)
{
	for (unsigned round = 0; round < 15; round++) {
		pid_t child = fork();
		ck_assert_int_ge(child, 0);
		if (child == 0) {
			open_cache(6);
			for (unsigned i = 0;; i++)
				check_read(i * 7 % 40, 0, 100);
		}
		let_time_pass_us(5000 + round * 3000, "the kill lands anywhere");
		ck_assert_int_eq(kill(child, SIGKILL), 0);
		ck_assert_int_eq(waitpid(child, nullptr, 0), child);
		open_cache(6);
		ck_assert_uint_le(disk_bytes(nullptr), 6 * DISK);
		for (unsigned i = 0; i < 40; i++)
			check_read(i, 0, BLOCK);
		ck_assert_uint_eq(status_now().damaged, 0);
		block_cache_close(cache);
	}
	cache = nullptr;
}
END_TEST

/* ---- The export ---- */

static char *mappings(void)
{
	char path[512];
	(void)snprintf(path, sizeof(path), "%s/cloud_page_cache/server_1/cache_mappings.json", dir);
	FILE *file = fopen(path, "re");
	if (!file)
		return nullptr;
	char *text = calloc(1, 100000);
	ck_assert_uint_gt(fread(text, 1, 99999, file), 0);
	(void)fclose(file);
	return text;
}

START_TEST(mappings_are_exported)
{
	char path[512], want[1024], name[CACHE_FILE_NAME_SIZE];
	const char *delta = "wal/" U "/00000000000000065536+0000000010-0000000013";
	char data[8];
	size_t got;
	open_cache(10);
	check_read(2, 0, 10);
	ck_assert_int_eq(block_store_put(memory, delta, "abc", 3, BLOCK_NO_FRAME, nullptr), 0);
	ck_assert_int_eq(block_cache_read(cache, delta, data, 8, 0, &got, nullptr, nullptr), 0);
	ck_assert_int_eq(block_store_put(memory, "owner", "abc", 3, BLOCK_NO_FRAME, nullptr), 0);
	ck_assert_int_eq(block_cache_read(cache, "owner", data, 8, 0, &got, nullptr, nullptr), 0);
	block_cache_close(cache);
	cache = nullptr;

	char *text = mappings();
	(void)snprintf(want, sizeof(want),
		       "    \"wal/" U "/00000000000000131072\": {\n"
		       "        \"transaction_id\": \"" U "\",\n"
		       "        \"offset\": 131072,\n"
		       "        \"size\": 65536,\n"
		       "        \"file\": \"%s\"\n    }",
		       cache_file_name("wal/" U "/00000000000000131072", name));
	ck_assert_msg(strstr(text, want) != nullptr, "%s", text);
	ck_assert_ptr_nonnull(strstr(text, "\"offset\": 65546"));
	ck_assert_ptr_null(strstr(text, "owner"));
	free(text);

	/* It is never read back: damage changes nothing, and it is replaced. */
	(void)snprintf(path, sizeof(path), "%s/cloud_page_cache/server_1/cache_mappings.json", dir);
	FILE *file = fopen(path, "we");
	ck_assert_int_ge(fputs("{\"wal/", file), 0);
	(void)fclose(file);
	open_cache(10);
	ck_assert_uint_eq(status_now().blocks, 3);
	block_cache_close(cache);
	cache = nullptr;
	text = mappings();
	ck_assert_ptr_nonnull(strstr(text, want));
	free(text);
}
END_TEST

START_TEST(mappings_are_added_at_run_time)
{
	open_cache(10);
	check_read(2, 0, 10);
	char *text = nullptr;
	while (!text) {
		poll_pause();
		text = mappings();
	}
	free(text);
}
END_TEST

/* ---- Ahead ---- */

static void wait_for(bool (*done)(void))
{
	while (!done())
		poll_pause();
}

static bool ten_are_there(void)
{
	return status_now().blocks == 10;
}

START_TEST(prefetched_blocks_arrive)
{
	char key[BLOCK_KEY_MAX + 1];
	open_cache(20);
	for (unsigned round = 0; round < 3; round++) {
		for (unsigned i = 0; i < 10; i++)
			block_cache_want(cache, key_of(i, key));
	}
	wait_for(ten_are_there);
	ck_assert_uint_eq(status_now().read_ahead, 10);
	for (unsigned i = 0; i < 10; i++)
		check_read(i, 0, BLOCK);
	ck_assert_uint_eq(gets(), 10);
	ck_assert_uint_eq(status_now().hits, 10);
	ck_assert_uint_eq(status_now().misses, 0);
}
END_TEST

/* If the prefetch queue overflows, some blocks are just not fetched. */
START_TEST(excessive_prefetch)
{
	char key[BLOCK_KEY_MAX + 1];
	open_cache(5);
	for (unsigned i = 0; i < 10000; i++)
		block_cache_want(cache, key_of(i, key));
	check_read(39, 0, BLOCK);
	ck_assert_uint_le(disk_bytes(nullptr), 5 * DISK);
}
END_TEST

/* ---- Many at once ---- */

constexpr int THREADS = 8;
constexpr int ROUNDS = 300;

static void *read_randomly(void *arg)
{
	uint64_t random = (uintptr_t)arg + 1;
	char key[BLOCK_KEY_MAX + 1];
	for (unsigned i = 0; i < ROUNDS; i++) {
		random = random * UINT64_C(6364136223846793005) + 1442695040888963407U;
		unsigned number = (unsigned)(random >> 33) % 40;
		uint64_t offset = (random >> 20) % BLOCK;
		check_read(number, offset, 1 + (size_t)(random >> 45) % 20000);
		if (i % 7 == 0)
			block_cache_want(cache, key_of(number % 40, key));
		if (i % 50 == 0)
			ck_assert_uint_le(status_now().bytes, status_now().size_max);
	}
	return nullptr;
}

static void run_threads(void *(*function)(void *))
{
	pthread_t threads[THREADS];
	for (size_t i = 0; i < THREADS; i++)
		ck_assert_int_eq(pthread_create(&threads[i], nullptr, function, (void *)(i + 1)),
				 0);
	for (size_t i = 0; i < THREADS; i++)
		ck_assert_int_eq(pthread_join(threads[i], nullptr), 0);
}

static atomic_bool watching;

static void *watch_disk(void *arg)
{
	uint64_t *most = arg;
	/* Measures once more at the end, since this thread may not have run before. */
	for (bool again = true; again;) {
		again = atomic_load(&watching);
		uint64_t bytes = disk_bytes(nullptr);
		*most = bytes > *most ? bytes : *most;
	}
	return nullptr;
}

START_TEST(the_limit_holds_under_races)
{
	uint64_t most = 0;
	pthread_t watcher;
	open_cache(6);
	atomic_store(&watching, true);
	ck_assert_int_eq(pthread_create(&watcher, nullptr, watch_disk, &most), 0);
	run_threads(read_randomly);
	atomic_store(&watching, false);
	ck_assert_int_eq(pthread_join(watcher, nullptr), 0);
	ck_assert_uint_gt(most, 0);
	ck_assert_uint_le(most, 6 * DISK);
	ck_assert_uint_eq(status_now().damaged, 0);
	ck_assert_uint_gt(status_now().evictions, 0);
}
END_TEST

static pthread_barrier_t barrier;

static void *read_together(void *)
{
	for (unsigned i = 0; i < 40; i++) {
		(void)pthread_barrier_wait(&barrier);
		check_read(i, 0, BLOCK);
	}
	return nullptr;
}

START_TEST(concurrent_readers_share_one_fetch)
{
	open_cache(50);
	ck_assert_int_eq(pthread_barrier_init(&barrier, nullptr, THREADS), 0);
	run_threads(read_together);
	ck_assert_uint_eq(gets(), 40);
	(void)pthread_barrier_destroy(&barrier);
}
END_TEST

/* Damaged files, under many readers. */
START_TEST(damage_under_races)
{
	char path[512];
	open_cache(50);
	for (unsigned i = 0; i < 40; i++)
		check_read(i, 0, 1);
	for (unsigned i = 0; i < 40; i += 3)
		spoil(path_of(i, path), 4096 + i);
	for (unsigned i = 1; i < 40; i += 3)
		ck_assert_int_eq(unlink(path_of(i, path)), 0);
	block_cache_close(cache);
	open_cache(50);
	ck_assert_int_eq(pthread_barrier_init(&barrier, nullptr, THREADS), 0);
	run_threads(read_together);
	(void)pthread_barrier_destroy(&barrier);
	ck_assert_uint_eq(status_now().damaged, 14);
	ck_assert_uint_eq(gets(), 40 + 14 + 13);
}
END_TEST

/*
 * Atomically replaces PATH, if it exists, with a shorter file. Truncating it in place would show
 * zeros to a concurrent reader, which no cache can prevent.
 */
static void shorten(const char *path)
{
	char cut[512];
	(void)snprintf(cut, sizeof(cut), "%.500s/cut", dir);
	(void)unlink(cut);
	int fd = open(cut, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	ck_assert_int_ge(fd, 0);
	ck_assert_int_eq(ftruncate(fd, 5000), 0);
	ck_assert_int_eq(close(fd), 0);
	int r = renameat2(AT_FDCWD, cut, AT_FDCWD, path, RENAME_EXCHANGE);
	(void)r; /* it may have gone by itself */
}

/* Files that vanish, or are cut, while others read them. */
static void *vandalise(void *)
{
	uint64_t random = 9;
	while (atomic_load(&watching)) {
		char path[512];
		random = random * UINT64_C(6364136223846793005) + 1442695040888963407U;
		if (!path_of((unsigned)(random >> 33) % 40, path))
			continue;
		if (random >> 63)
			(void)unlink(path);
		else
			shorten(path);
	}
	return nullptr;
}

START_TEST(files_vanish_under_races)
{
	pthread_t vandal;
	open_cache(20);
	atomic_store(&watching, true);
	ck_assert_int_eq(pthread_create(&vandal, nullptr, vandalise, nullptr), 0);
	do /* The readers may be done before the vandal has had its turn. */
		run_threads(read_randomly);
	while (status_now().damaged == 0);
	atomic_store(&watching, false);
	ck_assert_int_eq(pthread_join(vandal, nullptr), 0);
	ck_assert_uint_gt(status_now().damaged, 0);
	ck_assert_uint_le(disk_bytes(nullptr), 20 * DISK);
}
END_TEST

/* Demand reads succeed while all prefetches hang. */
static atomic_bool hanging;

static void hang_for_late_blocks(void *, enum block_request kind, const char *key, bool before)
{
	char first[BLOCK_KEY_MAX + 1];
	while (before && kind == BLOCK_REQUEST_GET && strcmp(key, key_of(10, first)) >= 0 &&
	       atomic_load(&hanging))
		poll_pause();
}

START_TEST(reads_do_not_wait_for_prefetch)
{
	char key[BLOCK_KEY_MAX + 1];
	block_store_free(store);
	faults.step = hang_for_late_blocks;
	ck_assert_int_eq(faulty_store_new(memory, &faults, &store), 0);
	open_cache(50);
	atomic_store(&hanging, true);
	for (unsigned i = 10; i < 40; i++)
		block_cache_want(cache, key_of(i, key));
	for (unsigned i = 0; i < 10; i++)
		check_read(i, 0, BLOCK);
	ck_assert_uint_eq(status_now().blocks, 10);
	atomic_store(&hanging, false);
	check_read(39, 0, BLOCK);
}
END_TEST

/* ---- Large blocks, which stay in memory for a moment ---- */

constexpr int LARGE = 1 << 20;

static void open_large(unsigned blocks)
{
	const struct block_cache_options options = {
		.dir = dir,
		.server = "1",
		.size_max = (uint64_t)blocks * (LARGE + 4096),
		.block_size = LARGE,
		.transfers = CACHE_FETCHES_MIN,
	};
	ck_assert_int_eq(block_cache_open(&options, store, nullptr, &cache), 0);
}

static uint8_t *large_bytes(unsigned number)
{
	static uint8_t bytes[LARGE];
	for (size_t at = 0; at < LARGE; at += BLOCK)
		fill(number * 1000 + (unsigned)(at / BLOCK), bytes + at);
	return bytes;
}

/* In one read: after a pause between two, the cache would write the block whatever its policy. */
static void check_large(unsigned number)
{
	static uint8_t have[LARGE];
	char key[BLOCK_KEY_MAX + 1];
	size_t got;

	const int r = block_cache_read(cache, key_of(1000 + number, key), have, LARGE, 0, &got,
				       nullptr, nullptr);
	ck_assert_int_eq(r, 0);
	ck_assert_uint_eq(got, LARGE);
	ck_assert(memcmp(have, large_bytes(number), LARGE) == 0);
}

static unsigned buffers_used(void)
{
	mutex_lock(&cache->lock);
	unsigned used = cache->buffers_used;
	mutex_unlock(&cache->lock);
	return used;
}

static bool no_buffer_is_used(void)
{
	return buffers_used() == 0;
}

static void put_large(unsigned count)
{
	char key[BLOCK_KEY_MAX + 1];
	for (unsigned i = 0; i < count; i++)
		ck_assert_int_eq(block_store_put(memory, key_of(1000 + i, key), large_bytes(i),
						 LARGE, BLOCK_NO_FRAME, nullptr),
				 0);
}

static bool the_last_is_kept(void)
{
	char path[512];
	return path_of(1030, path) != nullptr;
}

/* Only bytes are limited: a large clone has many small objects, and all of them are to stay. */
START_TEST(any_number_is_kept)
{
	put_large(1);
	open_large(5);
	for (unsigned i = 0; i < 1 << 17; i++) {
		const struct hash id = hash_of(&i, sizeof(i));
		const struct block_key key = {.kind = BLOCK_KEY_ROOT, .position = i};
		struct cache_entry *entry = cache_entry_new(&id, &key);
		ck_assert_ptr_nonnull(entry);
		mutex_lock(&cache->lock);
		cache_table_insert(&cache->table, entry);
		mutex_unlock(&cache->lock);
	}
	check_large(0);
	wait_for(no_buffer_is_used);
	ck_assert_uint_eq(status_now().blocks, (1 << 17) + 1);
}
END_TEST

/* Fetches a block as a reader would, and keeps it in memory until let_go(). */
static struct fetch *hold_large(unsigned number)
{
	char key[BLOCK_KEY_MAX + 1];
	(void)key_of(1000 + number, key);
	const struct hash id = hash_of(key, strlen(key));
	mutex_lock(&cache->lock);
	struct fetch *fetch = cache_fetch_of_whole(cache, &id, key);
	ck_assert_ptr_nonnull(fetch);
	fetch->refs++;
	ck_assert_int_eq(cache_fetch_await(cache, fetch, nullptr), 0);
	mutex_unlock(&cache->lock);
	return fetch;
}

static void let_go(struct fetch *fetch)
{
	mutex_lock(&cache->lock);
	cache_fetch_unref(cache, fetch);
	mutex_unlock(&cache->lock);
}

START_TEST(large_blocks)
{
	char path[512];
	put_large(31);
	open_large(200);
	for (unsigned round = 0; round < 2; round++) {
		for (unsigned i = 0; i < 30; i++)
			check_large(i);
		ck_assert_uint_le(buffers_used(), CACHE_BUFFERS_MAX);
	}
	/* From memory, whatever happens to the file; and the memory is given back by itself. */
	struct fetch *fetch = hold_large(30); /* The disk may take longer than CACHE_PARKED_MS. */
	ck_assert_uint_gt(buffers_used(), 0);
	wait_for(the_last_is_kept);
	ck_assert_int_eq(unlink(path_of(1030, path)), 0);
	const uint64_t misses = status_now().misses;
	check_large(30);
	let_go(fetch);
	wait_for(no_buffer_is_used);
	ck_assert_uint_eq(status_now().misses, misses);
	check_large(30);
	ck_assert_uint_eq(status_now().damaged, 1);

	block_cache_close(cache);
	uint64_t before = gets();
	open_large(200);
	for (unsigned i = 0; i < 31; i++)
		check_large(i);
	ck_assert_uint_eq(gets(), before);
	ck_assert_uint_eq(status_now().damaged, 0);
}
END_TEST

/* Its beginning is on the disk, whole, and nothing was written to be pushed out by what came next. */
START_TEST(a_scan_larger_than_the_cache)
{
	char path[512];
	put_large(31);
	open_large(10);
	for (unsigned i = 0; i < 30; i++)
		check_large(i);
	wait_for(no_buffer_is_used);
	ck_assert_uint_eq(status_now().blocks, 10);
	ck_assert_uint_eq(status_now().evictions, 0);
	ck_assert_uint_eq(gets(), 30);

	/* A block that is read again is worth caching. */
	check_large(29);
	wait_for(no_buffer_is_used);
	ck_assert_ptr_nonnull(path_of(1029, path));
	ck_assert_uint_eq(status_now().blocks, 10);
	ck_assert_uint_eq(status_now().evictions, 1);

	/* Read in part, it has to be somewhere. */
	char key[BLOCK_KEY_MAX + 1], byte;
	size_t got;
	ck_assert_int_eq(
		block_cache_read(cache, key_of(1030, key), &byte, 1, 0, &got, nullptr, nullptr), 0);
	wait_for(no_buffer_is_used);
	ck_assert_ptr_nonnull(path_of(1030, path));
}
END_TEST

constexpr int READERS = 24; /* more than there are buffers */

static void *read_large_randomly(void *arg)
{
	uint64_t random = (uintptr_t)arg + 1;
	uint8_t *want = malloc(BLOCK), *have = malloc(BLOCK);
	char key[BLOCK_KEY_MAX + 1];
	for (unsigned i = 0; i < 150; i++) {
		random = random * UINT64_C(6364136223846793005) + 1442695040888963407U;
		unsigned number = (unsigned)(random >> 33) % 30;
		unsigned piece = (unsigned)(random >> 40) % (LARGE / BLOCK);
		size_t got;
		if (i % 5 == 0)
			block_cache_want(cache, key_of(1000 + (number + 1) % 30, key));
		ck_assert_int_eq(block_cache_read(cache, key_of(1000 + number, key), have, BLOCK,
						  (uint64_t)piece * BLOCK, &got, nullptr, nullptr),
				 0);
		fill(number * 1000 + piece, want);
		ck_assert_uint_eq(got, BLOCK);
		ck_assert_mem_eq(have, want, BLOCK);
	}
	free(have);
	free(want);
	return nullptr;
}

/* Every reader gets a buffer eventually, whatever other threads read, write or wait for. */
START_TEST(large_blocks_under_races)
{
	pthread_t threads[READERS];
	put_large(30);
	open_large(10);
	for (size_t i = 0; i < READERS; i++)
		ck_assert_int_eq(
			pthread_create(&threads[i], nullptr, read_large_randomly, (void *)(i + 1)),
			0);
	for (size_t i = 0; i < READERS; i++)
		ck_assert_int_eq(pthread_join(threads[i], nullptr), 0);
	ck_assert_uint_eq(status_now().damaged, 0);
	ck_assert_uint_le(status_now().bytes, status_now().size_max);
}
END_TEST

constexpr int HANGING = 40;

static char *hanging_file(unsigned number, char path[static 512])
{
	(void)snprintf(path, 512, "%s/cloud_page_cache/server_1/" CACHE_FILE_TEMPORARY "%u", dir,
		       number);
	return path;
}

static bool no_write_is_pending(void)
{
	mutex_lock(&cache->lock);
	bool quiet = cache->disk_writers == 0;
	mutex_unlock(&cache->lock);
	return quiet;
}

static bool a_write_is_pending(void)
{
	return !no_write_is_pending();
}

/* Every disk write hangs, because FIFOs have the names of the files that the cache will create. */
START_TEST(a_reader_does_not_wait_for_the_disk)
{
	char path[512];
	put_large(30);
	open_large(25);
	for (unsigned i = 0; i < HANGING; i++)
		ck_assert_int_eq(mkfifo(hanging_file(i, path), 0600), 0);
	for (unsigned i = 0; i < 30; i++)
		check_large(i);
	wait_for(a_write_is_pending);
	/* Each write occupies a buffer, which read-ahead would have to wait for. */
	wait_until_others_block();
	mutex_lock(&cache->lock);
	ck_assert_uint_le(cache->disk_writers, CACHE_DISK_WRITERS_MAX);
	mutex_unlock(&cache->lock);
	ck_assert_uint_eq(gets(), 30);
	ck_assert_uint_eq(status_now().blocks, 0);
	ck_assert(!no_write_is_pending());

	/* It answers: with errors, which a reader never sees. */
	for (unsigned i = 0; i < HANGING; i++) {
		int fd = open(hanging_file(i, path), O_RDONLY | O_NONBLOCK);
		ck_assert(fd >= 0 || errno == ENOENT);
		(void)unlink(
			path); /* first, because a later open of the FIFO would block for ever */
		if (fd >= 0)
			(void)close(fd);
	}
	wait_for(no_write_is_pending);
	check_large(0);
	ck_assert_uint_eq(status_now().damaged, 0);
}
END_TEST

static void report_encoded(struct block_store *, struct block_store_status *ret)
{
	*ret = (struct block_store_status){.encoded = true};
}

/* A window overlaps a block at each end, and the short last block of a segment. */
START_TEST(the_read_ahead_of_a_compressed_bucket_fits_in_memory)
{
	const struct block_store_ops ops = {.status = report_encoded};
	struct block_store encoded = {.ops = &ops};
	const struct block_cache_options options = {.dir = dir, .server = "1", .block_size = LARGE};

	ck_assert_int_eq(block_cache_open(&options, &encoded, nullptr, &cache), 0);
	ck_assert_uint_ge(cache_buffers_limit(cache),
			  READER_AHEAD_DEFAULT + 3 + CACHE_DISK_WRITERS_MAX);
	block_cache_close(cache);
	cache = nullptr;
}
END_TEST

/* ---- Stop ---- */

static void *read_hanging(void *arg)
{
	char data[4], key[BLOCK_KEY_MAX + 1];
	size_t got;
	/* Two of each block: one fetches, one waits for it; more than there are buffers. */
	unsigned number = (unsigned)(uintptr_t)arg / 2;
	int r = block_cache_read(cache, key_of(number, key), data, 4, 0, &got, nullptr, nullptr);
	ck_assert_int_eq(r, -ECANCELED);
	return nullptr;
}

static void *stop_soon(void *)
{
	wait_until_others_block();
	block_cache_stop(cache);
	block_store_stop(store);
	return nullptr;
}

START_TEST(stop_ends_every_wait)
{
	pthread_t stopper;
	char data[4], key[BLOCK_KEY_MAX + 1];
	size_t got;
	block_store_free(store);
	faults.hang = 1000;
	ck_assert_int_eq(faulty_store_new(memory, &faults, &store), 0);
	open_cache(10);
	for (unsigned i = 20; i < 40; i++)
		block_cache_want(cache, key_of(i, key));
	ck_assert_int_eq(pthread_create(&stopper, nullptr, stop_soon, nullptr), 0);
	run_threads(read_hanging);
	ck_assert_int_eq(pthread_join(stopper, nullptr), 0);
	ck_assert_int_eq(
		block_cache_read(cache, key_of(1, key), data, 4, 0, &got, nullptr, nullptr),
		-ECANCELED);
}
END_TEST

/* ---- Memory ---- */

START_TEST(without_memory)
{
	char data[100], key[BLOCK_KEY_MAX + 1];
	const struct block_cache_options options = {
		.dir = dir, .server = "1", .size_max = 10 * DISK, .block_size = BLOCK};
	if (!fault_alloc_available())
		return;
	open_cache(10);
	check_read(1, 0, 10);
	block_cache_close(cache);
	bool failed = true;
	for (uint64_t n = 1; failed; n++) {
		size_t got;
		int r_read = 0, r_verify = 0;
		cache = nullptr;
		fault_alloc_fail(n);
		int r = block_cache_open(&options, store, nullptr, &cache);
		if (r == 0) {
			r_verify = block_cache_read(cache, key_of(1, key), data, 100, 0, &got,
						    nullptr, nullptr);
			r_read = block_cache_read(cache, key_of(2, key), data, 100, 0, &got,
						  nullptr, nullptr);
		}
		failed = fault_alloc_stop();
		ck_assert(r == 0 || r == -ENOMEM);
		ck_assert(r_verify == 0 || r_verify == -ENOMEM);
		ck_assert(r_read == 0 || r_read == -ENOMEM);
		ck_assert(failed || (r == 0 && r_verify == 0 && r_read == 0));
		if (r == 0)
			check_read(2, 0, BLOCK);
		block_cache_close(cache);
	}
	open_cache(10);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("block_cache");
	TCase *tcase = tcase_create("block_cache");
	tcase_set_timeout(tcase, 30);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, a_block_is_fetched_once);
	tcase_add_test(tcase, it_survives_a_restart);
	tcase_add_test(tcase, modes_are_private);
	tcase_add_test(tcase, missing_objects);
	tcase_add_test(tcase, errors_pass);
	tcase_add_test(tcase, an_object_larger_than_a_block);
	tcase_add_test(tcase, the_limit_holds);
	tcase_add_test(tcase, reads_work_without_cache_space);
	tcase_add_test(tcase, a_full_disk_does_not_fail_reads);
	tcase_add_test(tcase, corrupt_blocks_are_refetched);
	tcase_add_test(tcase, corruption_at_run_time_is_detected);
	tcase_add_test(tcase, a_borrowed_cache_is_read_only);
	tcase_add_loop_test(tcase, a_temporary_cache_has_no_names, 0, 2);
	tcase_add_test(tcase, a_deleted_file_is_refetched);
	tcase_add_test(tcase, a_strange_directory);
	tcase_add_test(tcase, no_directory);
	tcase_add_test(tcase, a_killed_process);
	tcase_add_test(tcase, mappings_are_exported);
	tcase_add_test(tcase, mappings_are_added_at_run_time);
	tcase_add_test(tcase, prefetched_blocks_arrive);
	tcase_add_test(tcase, excessive_prefetch);
	tcase_add_test(tcase, the_limit_holds_under_races);
	tcase_add_test(tcase, concurrent_readers_share_one_fetch);
	tcase_add_test(tcase, damage_under_races);
	tcase_add_test(tcase, files_vanish_under_races);
	tcase_add_test(tcase, reads_do_not_wait_for_prefetch);
	tcase_add_test(tcase, large_blocks);
	tcase_add_test(tcase, any_number_is_kept);
	tcase_add_test(tcase, a_scan_larger_than_the_cache);
	tcase_add_test(tcase, a_reader_does_not_wait_for_the_disk);
	tcase_add_test(tcase, the_read_ahead_of_a_compressed_bucket_fits_in_memory);
	tcase_add_test(tcase, large_blocks_under_races);
	tcase_add_test(tcase, stop_ends_every_wait);
	tcase_add_test(tcase, without_memory);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
