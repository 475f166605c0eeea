/* Every block store keeps the same promises: each test runs on all of them. */
#include <protofs/block_store.h>

#include <check.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "cloud/backend/block_key.h"
#include "cloud/backend/dir.h"
#include "cloud/cloud.h"
#include "cloud/probe/probe.h"
#include "tests/lib/faulty_store.h"

#define U1 "01234567-89ab-cdef-0123-456789abcdef"
#define U2 "11234567-89ab-cdef-0123-456789abcdef"
#define P0 "00000000000000000000"
#define P5 "00000000000005242880"

/* STACK: all decorators on memory; SHAKY: retrying on one that often fails before its effect. */
enum kind { MEMORY, DIRECTORY, DIRECTORY_NAMES, STACK, SHAKY, KINDS };

static struct block_store *store;
static struct block_store *remote; /* the store that a faulty store wraps */
static char dir[64];

static void open_dir(void)
{
	struct reterr err = {};
	int r = block_store_dir_open(dir, &err, &store);
	ck_assert_msg(r == 0, "%s", err.text);
}

static void no_sleep(uint64_t)
{
}

static void stack_up(void)
{
	const struct retry_options options = {.sleep = no_sleep, .seed = 1};
	ck_assert_int_eq(block_store_counting_new(store, &store), 0);
	ck_assert_int_eq(block_store_retrying_new(store, &options, &store), 0);
	ck_assert_int_eq(block_store_verifying_new(store, &store), 0);
}

static void setup_kind(int kind)
{
	const struct faulty_options shaky = {.seed = 7, .before = 250};
	dir[0] = '\0';
	remote = nullptr;
	if (kind == STACK || kind == SHAKY) {
		ck_assert_int_eq(block_store_memory_new(64 << 20, &store), 0);
		if (kind == SHAKY) {
			remote = store;
			ck_assert_int_eq(faulty_store_new(remote, &shaky, &store), 0);
		}
		stack_up();
		return;
	}
	if (kind == MEMORY) {
		ck_assert_int_eq(block_store_memory_new(64 << 20, &store), 0);
		return;
	}
	(void)snprintf(dir, sizeof(dir), "/tmp/protofs-test-XXXXXX");
	ck_assert_ptr_nonnull(mkdtemp(dir));
	open_dir();
	if (kind == DIRECTORY_NAMES)
		block_store_dir_use_names(store);
}

static int remove_one(const char *path, const struct stat *, int, struct FTW *)
{
	return remove(path);
}

static void teardown_kind(void)
{
	block_store_free(store);
	block_store_free(remote);
	if (dir[0])
		(void)nftw(dir, remove_one, 8, FTW_DEPTH | FTW_PHYS);
}

static void put(const char *key, const char *text)
{
	struct reterr err = {};
	int r = block_store_put(store, key, text, strlen(text), BLOCK_NO_FRAME, &err);
	ck_assert_msg(r == 0, "%s: %s", key, err.text);
}

static void check_get(const char *key, const char *text, const struct block_head *head)
{
	char data[256] = "";
	struct block_head got;
	ck_assert_int_eq(block_store_get(store, key, data, sizeof(data), &got, nullptr), 0);
	ck_assert_mem_eq(data, text, strlen(text));
	ck_assert_uint_eq(got.size, head->size);
	ck_assert_uint_eq(got.first_frame, head->first_frame);
	ck_assert_uint_eq(got.modified_ns, head->modified_ns);
	ck_assert_str_eq(got.etag, head->etag);
	ck_assert(hash_equal(&got.hash, &head->hash));
	ck_assert(got.recorded == head->recorded);
}

static void check_content(const char *key, const char *text)
{
	char data[256];
	size_t size;
	struct block_head head;
	struct hash hash = hash_of(text, strlen(text));
	ck_assert_int_eq(block_store_get_range(store, key, data, sizeof(data), 0, &size, nullptr),
			 0);
	ck_assert_uint_eq(size, strlen(text));
	ck_assert_mem_eq(data, text, size);
	ck_assert_int_eq(block_store_head(store, key, &head, nullptr), 0);
	ck_assert_uint_eq(head.size, strlen(text));
	ck_assert(hash_equal(&head.hash, &hash));
	check_get(key, text, &head);
}

/* ---- What a listing told ---- */

static char listed[64][BLOCK_KEY_MAX + 1];
static size_t listed_count;

static int note(void *, const char *key, uint64_t)
{
	ck_assert_uint_lt(listed_count, ARRAY_SIZE(listed));
	if (listed_count)
		ck_assert_str_lt(listed[listed_count - 1], key);
	(void)snprintf(listed[listed_count++], sizeof(listed[0]), "%s", key);
	return 0;
}

static size_t list(const char *prefix, const char *after)
{
	listed_count = 0;
	ck_assert_int_eq(block_store_list(store, prefix, after, note, nullptr, nullptr), 0);
	return listed_count;
}

/* ---- Tests ---- */

START_TEST(a_block_is_stored_once)
{
	setup_kind(_i);
	const char *key = "wal/" U1 "/" P0;
	put(key, "first");
	check_content(key, "first");
	ck_assert_int_eq(block_store_put(store, key, "second", 6, BLOCK_NO_FRAME, nullptr),
			 -EEXIST);
	int r = block_store_put(store, key, "first", 5, BLOCK_NO_FRAME, nullptr);
	ck_assert(r == -EEXIST || (_i == SHAKY && r == 0)); /* equal bytes are as good as done */
	check_content(key, "first");
	ck_assert_int_eq(block_store_delete(store, key, nullptr), 0);
	ck_assert_int_eq(block_store_delete(store, key, nullptr), 0);
	put(key, "third");
	check_content(key, "third");
	teardown_kind();
}
END_TEST

START_TEST(a_get_returns_the_whole_block_or_fails)
{
	setup_kind(_i);
	const char *key = "wal/" U1 "/" P5;
	char data[16] = "untouched";
	struct block_head head = {.size = 77};
	put(key, "0123456789");
	ck_assert_int_eq(block_store_get(store, key, data, 9, &head, nullptr), -EFBIG);
	ck_assert_uint_eq(head.size, 77);
	ck_assert_int_eq(block_store_get(store, key, data, 10, &head, nullptr), 0);
	ck_assert_uint_eq(head.size, 10);
	ck_assert(head.recorded);
	ck_assert_uint_gt(head.modified_ns, 0);
	ck_assert_uint_eq(head.first_frame, BLOCK_NO_FRAME);
	teardown_kind();
}
END_TEST

START_TEST(the_first_frame_is_kept)
{
	setup_kind(_i);
	static const uint64_t frames[] = {0, 1, 4, BLOCK_NO_FRAME};
	for (size_t i = 0; i < ARRAY_SIZE(frames); i++) {
		struct block_head head;
		char key[BLOCK_KEY_MAX + 1], data[8];
		(void)snprintf(key, sizeof(key), "roots/%020zu", i);
		ck_assert_int_eq(block_store_put(store, key, "abcde", 5, frames[i], nullptr), 0);
		ck_assert_int_eq(block_store_head(store, key, &head, nullptr), 0);
		ck_assert_uint_eq(head.first_frame, frames[i]);
		ck_assert_int_eq(block_store_get(store, key, data, 8, &head, nullptr), 0);
		ck_assert_uint_eq(head.first_frame, frames[i]);
	}
	teardown_kind();
}
END_TEST

START_TEST(only_the_owner_is_replaced)
{
	setup_kind(_i);
	ck_assert_int_eq(block_store_replace(store, "owner", "first", 5, nullptr), 0);
	check_content("owner", "first");
	ck_assert_int_eq(block_store_replace(store, "owner", "the second", 10, nullptr), 0);
	check_content("owner", "the second");
	ck_assert_int_eq(block_store_replace(store, "roots/" P0, "x", 1, nullptr), -EINVAL);
	ck_assert_int_eq(block_store_replace(store, "../owner", "x", 1, nullptr), -EINVAL);
	ck_assert_uint_eq(list("", ""), 1);
	teardown_kind();
}
END_TEST

static int stop_it(void *arg, const char *, uint64_t)
{
	unsigned *calls = arg;
	++*calls;
	block_store_stop(store);
	return 0;
}

START_TEST(stop_ends_every_call)
{
	setup_kind(_i);
	char data[4];
	size_t size;
	unsigned calls = 0;
	struct block_head head;
	struct block_store_status status;
	put("owner", "x");
	put("roots/" P0, "x");
	block_store_status(store, &status);
	ck_assert(status.conditional);
	ck_assert_int_eq(block_store_list(store, "", "", stop_it, &calls, nullptr), -ECANCELED);
	ck_assert_uint_eq(calls, 1);
	ck_assert_int_eq(block_store_put(store, "roots/" P5, "x", 1, BLOCK_NO_FRAME, nullptr),
			 -ECANCELED);
	ck_assert_int_eq(block_store_replace(store, "owner", "x", 1, nullptr), -ECANCELED);
	ck_assert_int_eq(block_store_get(store, "owner", data, 4, &head, nullptr), -ECANCELED);
	ck_assert_int_eq(block_store_get_range(store, "owner", data, 4, 0, &size, nullptr),
			 -ECANCELED);
	ck_assert_int_eq(block_store_head(store, "owner", &head, nullptr), -ECANCELED);
	ck_assert_int_eq(block_store_delete(store, "owner", nullptr), -ECANCELED);
	ck_assert_int_eq(block_store_list(store, "", "", stop_it, &calls, nullptr), -ECANCELED);
	ck_assert_uint_eq(calls, 1);
	teardown_kind();
}
END_TEST

START_TEST(ranges)
{
	setup_kind(_i);
	char data[16];
	size_t size;
	put("owner", "0123456789");
	for (uint64_t offset = 0; offset < 14; offset++) {
		for (size_t want = 0; want < 14; want++) {
			size_t there = offset < 10 ? 10 - (size_t)offset : 0;
			ck_assert_int_eq(block_store_get_range(store, "owner", data, want, offset,
							       &size, nullptr),
					 0);
			ck_assert_uint_eq(size, want < there ? want : there);
			ck_assert_mem_eq(data, &"0123456789"[offset < 10 ? offset : 0],
					 size ? size : 0);
		}
	}
	ck_assert_int_eq(block_store_get_range(store, "owner", data, 4, UINT64_MAX, &size, nullptr),
			 0);
	ck_assert_uint_eq(size, 0);
	teardown_kind();
}
END_TEST

START_TEST(missing_objects)
{
	setup_kind(_i);
	char data[4];
	size_t size = 77;
	struct block_head head;
	struct reterr err = {};
	const char *key = "wal/" U1 "/" P0;
	ck_assert_int_eq(block_store_get_range(store, key, data, 4, 0, &size, &err), -ENOENT);
	ck_assert_uint_eq(size, 77);
	ck_assert_ptr_nonnull(strstr(err.text, key));
	ck_assert_int_eq(block_store_head(store, key, &head, &err), -ENOENT);
	ck_assert_int_eq(block_store_get(store, key, data, 4, &head, &err), -ENOENT);
	ck_assert_int_eq(block_store_delete(store, key, &err), 0);
	ck_assert_uint_eq(list("", ""), 0);
	teardown_kind();
}
END_TEST

static const char *const bad_keys[] = {
	"",
	"/",
	".",
	"..",
	"../owner",
	"/etc/passwd",
	"owner/",
	"owner/x",
	"./owner",
	"Owner",
	"wal",
	"wal/",
	"wal/" U1,
	"wal/" U1 "/",
	"wal/" U1 "/1",
	"wal/" U1 "/0000000000000000000",
	"wal/" U1 "/" P0 "0",
	"wal/" U1 "/" P0 " ",
	"wal/" U1 "/" P0 "/",
	"wal/" U1 "/../" P0,
	"wal/../../" P0,
	"wal//" U1 "/" P0,
	"wal/0123456789abcdef0123456789abcdef/" P0,
	"wal/01234567-89AB-CDEF-0123-456789ABCDEF/" P0,
	"wal/" U1 "/99999999999999999999",
	"wal/" U1 "/-0000000000000000001",
	"wal/" U1 "/" P0 "+",
	"wal/" U1 "/" P0 "+0000000000-",
	"wal/" U1 "/" P0 "+0000000000-0000000000",
	"wal/" U1 "/" P0 "+0000000002-0000000001",
	"wal/" U1 "/" P0 "+0000000000-9999999999",
	"wal/" U1 "/" P0 "+0000000000-0000000001x",
	"wal/" U1 "/" P0 "+000000000-0000000001",
	"roots/",
	"roots/1",
	"roots/" P0 "0",
	"roots/" P0 "+0000000000-0000000001",
	"roots/00000000000000000001\n",
};

START_TEST(no_path_from_a_hostile_key)
{
	setup_kind(_i);
	char data[4];
	size_t size;
	struct block_head head;
	for (size_t i = 0; i < ARRAY_SIZE(bad_keys); i++) {
		ck_assert_int_eq(
			block_store_put(store, bad_keys[i], "x", 1, BLOCK_NO_FRAME, nullptr),
			-EINVAL);
		ck_assert_int_eq(
			block_store_get_range(store, bad_keys[i], data, 4, 0, &size, nullptr),
			-EINVAL);
		ck_assert_int_eq(block_store_head(store, bad_keys[i], &head, nullptr), -EINVAL);
		ck_assert_int_eq(block_store_get(store, bad_keys[i], data, 4, &head, nullptr),
				 -EINVAL);
		ck_assert_int_eq(block_store_delete(store, bad_keys[i], nullptr), -EINVAL);
	}
	ck_assert_uint_eq(list("", ""), 0);
	teardown_kind();
}
END_TEST

START_TEST(keys_have_one_spelling)
{
	static const char *const keys[] = {
		"owner",
		"roots/00000000000000000001",
		"wal/" U1 "/" P0,
		"wal/" U1 "/" P5,
		"wal/" U1 "/" P5 "+0000000000-0000000001",
		"wal/" U1 "/" P5 "+0005242879-0005242880",
		"wal/" U1 "/04611686018427387904",
	};
	for (size_t i = 0; i < ARRAY_SIZE(keys); i++) {
		struct block_key key;
		char text[BLOCK_KEY_MAX + 1];
		ck_assert_int_eq(block_key_parse(keys[i], &key), 0);
		ck_assert_str_eq(block_key_format(&key, text), keys[i]);
	}
	struct block_key key;
	ck_assert_int_eq(block_key_parse(keys[5], &key), 0);
	ck_assert_int_eq(key.kind, BLOCK_KEY_DELTA);
	ck_assert_uint_eq(key.position, 5242880);
	ck_assert_uint_eq(key.from, 5242879);
	ck_assert_uint_eq(key.to, 5242880);
}
END_TEST

START_TEST(listings_are_sorted_and_bounded)
{
	/* Sorted. */
	static const char *const keys[] = {
		"owner",
		"roots/00000000000000000001",
		"roots/00000000000000000002",
		"roots/00000000000000000010",
		"wal/" U1 "/" P0,
		"wal/" U1 "/" P0 "+0000000000-0000000005",
		"wal/" U1 "/" P0 "+0000000005-0000000007",
		"wal/" U1 "/" P5,
		"wal/" U2 "/" P0,
	};
	constexpr int COUNT = ARRAY_SIZE(keys);
	setup_kind(_i);
	for (size_t i = 0; i < COUNT; i++)
		put(keys[i * 5 % COUNT], keys[i * 5 % COUNT]);

	/* By every prefix of a key, after every key: what a filter of the sorted array gives. */
	for (size_t p = 0; p < COUNT; p++) {
		for (size_t length = 0; length <= strlen(keys[p]); length++) {
			char prefix[BLOCK_KEY_MAX + 1];
			(void)snprintf(prefix, sizeof(prefix), "%.*s", (int)length, keys[p]);
			for (size_t a = 0; a <= COUNT; a++) {
				const char *after = a < COUNT ? keys[a] : "";
				size_t at = 0;
				(void)list(prefix, after);
				for (size_t i = 0; i < COUNT; i++) {
					if (strncmp(keys[i], prefix, length) != 0 ||
					    strcmp(keys[i], after) <= 0)
						continue;
					ck_assert_uint_lt(at, listed_count);
					ck_assert_str_eq(listed[at++], keys[i]);
				}
				ck_assert_uint_eq(at, listed_count);
			}
		}
	}
	ck_assert_uint_eq(list("x", ""), 0);
	ck_assert_uint_eq(list("", "x"), 0);
	ck_assert_uint_eq(list("", "wal/" U1 "/" P0 "x"), 2);
	teardown_kind();
}
END_TEST

static int stop_at_two(void *arg, const char *, uint64_t size)
{
	unsigned *calls = arg;
	ck_assert_uint_eq(size, 1);
	return ++*calls == 2 ? -ECANCELED : 0;
}

static int delete_it(void *, const char *key, uint64_t)
{
	return block_store_delete(store, key, nullptr);
}

START_TEST(a_listing_can_be_ended_and_can_delete)
{
	setup_kind(_i);
	unsigned calls = 0;
	put("roots/00000000000000000001", "a");
	put("roots/00000000000000000002", "b");
	put("roots/00000000000000000003", "c");
	ck_assert_int_eq(block_store_list(store, "", "", stop_at_two, &calls, nullptr), -ECANCELED);
	ck_assert_uint_eq(calls, 2);
	ck_assert_int_eq(block_store_list(store, "roots/", "", delete_it, nullptr, nullptr), 0);
	ck_assert_uint_eq(list("", ""), 0);
	teardown_kind();
}
END_TEST

START_TEST(too_large)
{
	setup_kind(_i);
	void *data = calloc(1, BLOCK_STORE_OBJECT_MAX + 1);
	ck_assert_ptr_nonnull(data);
	ck_assert_int_eq(block_store_put(store, "owner", data, BLOCK_STORE_OBJECT_MAX + 1,
					 BLOCK_NO_FRAME, nullptr),
			 -EFBIG);
	ck_assert_uint_eq(list("", ""), 0);
	free(data);
	teardown_kind();
}
END_TEST

/* The probe includes empty objects, batches and races. */
START_TEST(the_probe_passes)
{
	struct probe_report report;
	struct reterr err = {};

	setup_kind(_i);
	const struct probe_options options = {
		.bucket = store, .scratch = store, .block_size = 4096, .transfer_max = 65536};
	ck_assert_msg(probe_run(&options, &report, &err) == 0, "%s", err.text);
	for (size_t i = 0; i < PROBE_CHECKS; i++)
		ck_assert_msg(report.findings[i].result <= PROBE_WARNING, "%s: %s",
			      report.findings[i].name, report.findings[i].detail);
	ck_assert_int_eq(report.leftover.code, 0);
	ck_assert_uint_eq(list("", ""), 0);
	teardown_kind();
}
END_TEST

/* ---- Memory only ---- */

START_TEST(memory_has_a_limit)
{
	ck_assert_int_eq(block_store_memory_new(10, &store), 0);
	put("owner", "123456");
	ck_assert_int_eq(block_store_put(store, "roots/" P0, "12345", 5, BLOCK_NO_FRAME, nullptr),
			 -ENOSPC);
	put("roots/" P0, "1234");
	ck_assert_int_eq(block_store_delete(store, "owner", nullptr), 0);
	put("owner", "654321");
	block_store_free(store);
}
END_TEST

/* ---- Directory only ---- */

static char *path_of(const char *name, char path[static 256])
{
	(void)snprintf(path, 256, "%s/%s", dir, name);
	return path;
}

START_TEST(a_directory_keeps_plain_bytes)
{
	char path[256], data[64];
	setup_kind(DIRECTORY + _i);
	put("wal/" U1 "/" P0, "hello, ");
	put("wal/" U1 "/" P5, "world");
	block_store_free(store);
	open_dir();
	check_content("wal/" U1 "/" P0, "hello, ");
	char command[600];
	(void)snprintf(command, sizeof(command), "cat %s/wal/" U1 "/*", dir);
	FILE *pipe = popen(command, "r");
	size_t size = fread(data, 1, sizeof(data), pipe);
	(void)pclose(pipe);
	ck_assert_uint_eq(size, 12);
	ck_assert_mem_eq(data, "hello, world", 12);

	/* No leftovers. */
	(void)snprintf(command, sizeof(command), "find %s -name '.*' -type f | wc -l", dir);
	pipe = popen(command, "r");
	ck_assert_int_eq(fgetc(pipe), '0');
	(void)pclose(pipe);

	/* Without the attribute the hash is that of the bytes, and head says so. */
	struct block_head head;
	(void)removexattr(path_of("wal/" U1 "/" P0, path), "user.protofs.xxh3");
	ck_assert_int_eq(block_store_head(store, "wal/" U1 "/" P0, &head, nullptr), 0);
	ck_assert(!head.recorded);
	check_content("wal/" U1 "/" P0, "hello, ");
	teardown_kind();
}
END_TEST

START_TEST(a_directory_with_foreign_entries)
{
	char path[256], target[256];
	struct block_head head;
	setup_kind(DIRECTORY);
	put("wal/" U1 "/" P0, "block");
	put("roots/" P0, "root");
	/* Names that are no keys, and keys that are no regular files. */
	ck_assert_int_eq(close(open(path_of("README", path), O_CREAT | O_WRONLY, 0600)), 0);
	ck_assert_int_eq(close(open(path_of("wal/" U1 "/junk", path), O_CREAT | O_WRONLY, 0600)),
			 0);
	ck_assert_int_eq(symlink("/etc/passwd", path_of("owner", path)), 0);
	ck_assert_int_eq(mkfifo(path_of("roots/00000000000000000007", path), 0600), 0);
	ck_assert_int_eq(mkdir(path_of("roots/00000000000000000008", path), 0700), 0);
	ck_assert_int_eq(symlink(path_of("wal/" U1, target), path_of("wal/" U2, path)), 0);
	ck_assert_uint_eq(list("", ""), 2);
	ck_assert_int_lt(block_store_head(store, "owner", &head, nullptr), 0);
	ck_assert_int_lt(block_store_head(store, "roots/00000000000000000007", &head, nullptr), 0);
	ck_assert_int_lt(block_store_head(store, "roots/00000000000000000008", &head, nullptr), 0);
	ck_assert_int_lt(block_store_head(store, "wal/" U2 "/" P0, &head, nullptr), 0);
	ck_assert_int_lt(block_store_put(store, "wal/" U2 "/" P5, "x", 1, BLOCK_NO_FRAME, nullptr),
			 0);
	ck_assert_int_eq(block_store_put(store, "owner", "x", 1, BLOCK_NO_FRAME, nullptr), -EEXIST);
	teardown_kind();
}
END_TEST

START_TEST(open_removes_unused_temporary_files)
{
	char path[256];
	setup_kind(DIRECTORY);
	block_store_free(store);
	ck_assert_int_eq(close(open(path_of(".tmp-1-2", path), O_CREAT | O_WRONLY, 0600)), 0);
	open_dir();
	ck_assert_int_lt(access(path, F_OK), 0);
	teardown_kind();

	struct reterr err = {};
	ck_assert_int_eq(block_store_dir_open("/nonexistent/x", &err, &store), -ENOENT);
	ck_assert_ptr_nonnull(strstr(err.text, "/nonexistent/x"));
}
END_TEST

START_TEST(a_directory_says_whether_it_keeps_checksums)
{
	struct block_store_status status;
	struct block_head head;

	setup_kind(DIRECTORY);
	put("roots/00000000000000000001", "a manifest");
	block_store_free(store);
	ck_assert_int_eq(block_store_dir_await(dir, nullptr, &store), 0);
	block_store_status(store, &status);
	ck_assert(status.lacks_checksums);
	ck_assert_int_eq(block_store_head(store, "roots/00000000000000000001", &head, nullptr), 0);
	block_store_status(store, &status);
	ck_assert_int_eq(status.lacks_checksums, !head.recorded);
	teardown_kind();
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("block_store");
	TCase *tcase = tcase_create("block_store");
	tcase_set_timeout(tcase, 60);
	tcase_add_loop_test(tcase, a_block_is_stored_once, 0, KINDS);
	tcase_add_loop_test(tcase, a_get_returns_the_whole_block_or_fails, 0, KINDS);
	tcase_add_loop_test(tcase, the_first_frame_is_kept, 0, KINDS);
	tcase_add_loop_test(tcase, only_the_owner_is_replaced, 0, KINDS);
	tcase_add_loop_test(tcase, stop_ends_every_call, 0, KINDS);
	tcase_add_loop_test(tcase, ranges, 0, KINDS);
	tcase_add_loop_test(tcase, missing_objects, 0, KINDS);
	tcase_add_loop_test(tcase, no_path_from_a_hostile_key, 0, KINDS);
	tcase_add_loop_test(tcase, listings_are_sorted_and_bounded, 0, KINDS);
	tcase_add_loop_test(tcase, a_listing_can_be_ended_and_can_delete, 0, KINDS);
	tcase_add_loop_test(tcase, too_large, 0, KINDS);
	tcase_add_loop_test(tcase, the_probe_passes, 0, KINDS);
	tcase_add_test(tcase, keys_have_one_spelling);
	tcase_add_test(tcase, memory_has_a_limit);
	tcase_add_loop_test(tcase, a_directory_keeps_plain_bytes, 0, 2);
	tcase_add_test(tcase, a_directory_with_foreign_entries);
	tcase_add_test(tcase, open_removes_unused_temporary_files);
	tcase_add_test(tcase, a_directory_says_whether_it_keeps_checksums);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
