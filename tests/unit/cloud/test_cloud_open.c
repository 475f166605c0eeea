/* Remote URLs: the backend that each opens, and the errors for invalid ones. */
#include <check.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cloud/backend/dir.h"
#include "cloud/cloud.h"
#include "tests/lib/fault_alloc.h"
#include "tests/lib/temp_dir.h"

static struct block_store *store;
static char dir[TEMP_DIR_SIZE];

static void setup(void)
{
	temp_dir_make(dir);
	(void)setenv("AWS_ACCESS_KEY_ID", "AKIDEXAMPLE", 1);
	(void)setenv("AWS_SECRET_ACCESS_KEY", "secret-of-the-test", 1);
}

static void teardown(void)
{
	temp_dir_remove(dir);
}

static const struct cloud_options options = {.retry = {.seed = 1}};

static const char *place_of(const char *url)
{
	struct reterr err = {};
	struct block_store_status status;
	int r = cloud_open(url, &options, &err, &store);
	ck_assert_msg(r == 0, "%s: %s", url, err.text);
	block_store_status(store, &status);
	return status.place;
}

START_TEST(memory)
{
	struct block_store_status status;
	char data[8];
	struct block_head head;
	ck_assert_str_eq(place_of("mem:"), "memory");
	ck_assert_int_eq(block_store_put(store, "owner", "abc", 3, BLOCK_NO_FRAME, nullptr), 0);
	ck_assert_int_eq(block_store_get(store, "owner", data, 8, &head, nullptr), 0);
	block_store_status(store, &status);
	ck_assert_uint_eq(status.requests[BLOCK_REQUEST_PUT], 1);
	ck_assert_uint_eq(status.requests[BLOCK_REQUEST_GET], 1);
	block_store_free(store);

	const struct cloud_options small = {.memory_size_max = 2};
	ck_assert_int_eq(cloud_open("mem:", &small, nullptr, &store), 0);
	ck_assert_int_eq(block_store_put(store, "owner", "abc", 3, BLOCK_NO_FRAME, nullptr),
			 -ENOSPC);
	block_store_free(store);
}
END_TEST

START_TEST(a_directory)
{
	char url[256], path[256];
	struct reterr err = {};
	struct stat st;
	(void)snprintf(url, sizeof(url), "file://%s", dir);
	ck_assert_str_eq(place_of(url), "directory");
	ck_assert_int_eq(block_store_put(store, "owner", "abc", 3, BLOCK_NO_FRAME, nullptr), 0);
	block_store_free(store);
	(void)snprintf(path, sizeof(path), "%s/owner", dir);
	ck_assert_int_eq(stat(path, &st), 0);

	(void)snprintf(url, sizeof(url), "file://%s/a/b//c/", dir);
	ck_assert_int_eq(cloud_open(url, &options, &err, &store), -ENOENT);
	ck_assert_ptr_nonnull(strstr(err.text, "/a/b//c/"));
	const struct cloud_options make = {.make = true};
	ck_assert_int_eq(cloud_open(url, &make, &err, &store), 0);
	block_store_free(store);
	(void)snprintf(path, sizeof(path), "%s/a/b/c", dir);
	ck_assert_int_eq(stat(path, &st), 0);
	ck_assert_uint_eq(st.st_mode & 0777, 0700);

	(void)snprintf(url, sizeof(url), "file://%s/owner/x", dir);
	ck_assert_int_eq(cloud_open(url, &make, &err, &store), -ENOTDIR);
	ck_assert_ptr_nonnull(strstr(err.text, "/owner"));
}
END_TEST

/* A filesystem that is mounted after us: a directory that is empty, or not there, is not the remote. */
START_TEST(a_directory_that_is_awaited)
{
	char url[256], path[256];
	char data[8];
	struct reterr err = {};
	struct block_head head;
	const struct cloud_options make = {.make = true}, await = {.await = true, .make = true};
	(void)snprintf(url, sizeof(url), "file://%s/nas/bucket", dir);
	(void)snprintf(path, sizeof(path), "%s/nas", dir);
	ck_assert_int_eq(cloud_open(url, &await, &err, &store), 0);
	for (unsigned i = 0; i < 3; i++) {
		ck_assert_int_eq(block_store_put(store, "owner", "abc", 3, BLOCK_NO_FRAME, &err),
				 -EIO);
		ck_assert_ptr_nonnull(strstr(err.text, "is its filesystem mounted?"));
		ck_assert_ptr_nonnull(strstr(err.text, path));
		ck_assert_int_eq(block_store_get(store, "owner", data, 8, &head, nullptr), -EIO);
		ck_assert_int_eq(block_store_head(store, "owner", &head, nullptr), -EIO);
		ck_assert_int_eq(block_store_delete(store, "owner", nullptr), -EIO);
		ck_assert_int_eq(block_store_list(store, "", "", nullptr, nullptr, nullptr), -EIO);
		ck_assert_int_eq(access(path, F_OK), i == 0 ? -1 : 0);
		(void)mkdir(path, 0700);
		if (i == 1)
			(void)snprintf(path, sizeof(path), "%s/nas/bucket", dir);
		(void)mkdir(path, 0700);
	}
	/* Nothing was put to it, but it was made to be the remote. */
	struct block_store *other;
	ck_assert_int_eq(cloud_open(url, &make, &err, &other), 0);
	block_store_free(other);
	ck_assert_int_eq(block_store_put(store, "owner", "abc", 3, BLOCK_NO_FRAME, nullptr), 0);
	ck_assert_int_eq(block_store_get(store, "owner", data, 8, &head, nullptr), 0);
	block_store_free(store);
}
END_TEST

/* Simulates a dead filesystem: every call on the directory's descriptor fails. */
static void kill_filesystem(void)
{
	int dead = open("/dev/null", O_RDONLY | O_CLOEXEC);
	ck_assert_int_ge(dup2(dead, block_dir_of(store)->dir_fd), 0);
	(void)close(dead);
}

START_TEST(a_directory_that_vanished_and_came_back)
{
	char path[256], aside[256], roots[300], data[8];
	struct reterr err = {};
	struct block_head head;
	(void)snprintf(path, sizeof(path), "%s/nas", dir);
	(void)snprintf(aside, sizeof(aside), "%s/aside", dir);
	(void)snprintf(roots, sizeof(roots), "%s/roots", path);
	ck_assert_int_eq(mkdir(path, 0700), 0);
	ck_assert_int_eq(mkdir(roots, 0700), 0);
	ck_assert_int_eq(block_store_dir_await(path, &err, &store), 0);
	ck_assert_int_eq(block_store_put(store, "owner", "abc", 3, BLOCK_NO_FRAME, nullptr), 0);

	kill_filesystem();
	ck_assert_int_eq(rename(path, aside), 0);
	ck_assert_int_eq(block_store_get(store, "owner", data, 8, &head, nullptr), -EIO);
	for (unsigned i = 0; i < 2; i++) {
		ck_assert_int_eq(block_store_get(store, "owner", data, 8, &head, &err), -EIO);
		ck_assert_ptr_nonnull(strstr(err.text, "is its filesystem mounted?"));
	}
	ck_assert_int_eq(rename(aside, path), 0);
	ck_assert_int_eq(block_store_get(store, "owner", data, 8, &head, nullptr), 0);
	ck_assert_int_eq(block_store_put(store, "owner", "abc", 3, BLOCK_NO_FRAME, nullptr),
			 -EEXIST);
	block_store_free(store);
}
END_TEST

START_TEST(buckets)
{
	static const char *const urls[] = {
		"s3://bucket",       "s3://bucket/",       "s3://bucket/prefix",
		"s3://bucket/a/b/c", "s3://bucket/a/b/c/", "s3://My_bucket.x-1/\xc3\xa4 b",
	};
	for (size_t i = 0; i < ARRAY_SIZE(urls); i++) {
		ck_assert_str_eq(place_of(urls[i]), "s3");
		block_store_free(store);
	}
}
END_TEST

START_TEST(invalid_urls)
{
	static const struct {
		const char *url, *says;
	} cases[] = {
		{"", "s3://BUCKET/PREFIX"},
		{"bucket", "file:///DIR or mem:"},
		{"/var/blocks", "file:///DIR"},
		{"S3://bucket", "s3://"},
		{"s3:bucket", "s3://"},
		{"s3:/bucket", "s3://"},
		{"s3://", "has no bucket"},
		{"s3:///prefix", "has no bucket"},
		{"s3://user@host/prefix", "invalid bucket name"},
		{"s3://host:9000/bucket", "invalid bucket name"},
		{"s3://buck et", "invalid bucket name"},
		{"s3://bucket//prefix", "empty components"},
		{"s3://bucket/a//b", "empty components"},
		{"s3://bucket/a//", "empty components"},
		{"s3://bucket/../other", "\"..\""},
		{"s3://bucket/a/./b", "\"..\""},
		{"s3://bucket/a?versionId=3", "\"?\""},
		{"s3://bucket/a#b", "\"#\""},
		{"s3://bucket/a\nb", "control characters"},
		{"file://relative", "must be absolute"},
		{"file:/etc", "file:///DIR"},
		{"file://", "must be absolute"},
		{"mem:x", "unexpected text"},
		{"mem://", "unexpected text"},
		{"mem", "mem:"},
		{"https://s3.amazonaws.com/bucket", "endpoint"},
		{"http://localhost:9000", "endpoint"},
	};
	for (size_t i = 0; i < ARRAY_SIZE(cases); i++) {
		struct reterr err = {};
		int r = cloud_open(cases[i].url, &options, &err, &store);
		ck_assert_msg(r == -EINVAL, "%s: %d", cases[i].url, r);
		ck_assert_int_eq(err.code, -EINVAL);
		ck_assert_msg(strstr(err.text, cases[i].says), "%s: %s", cases[i].url, err.text);
	}
	static const char *const beginnings[] = {"s3://bucket/", "s3://bucket"};
	for (size_t i = 0; i < ARRAY_SIZE(beginnings); i++) {
		char url[4000];
		(void)snprintf(url, sizeof(url), "%s%03900d", beginnings[i], 1);
		ck_assert_int_eq(cloud_open(url, &options, nullptr, &store), -EINVAL);
	}
}
END_TEST

START_TEST(no_memory)
{
	char url[256];
	if (!fault_alloc_available())
		return;
	(void)snprintf(url, sizeof(url), "file://%s", dir);
	const struct cloud_options await = {.retry = {.seed = 1}, .await = true};
	const char *const urls[] = {"mem:", url, "s3://bucket/prefix", url};
	for (size_t i = 0; i < ARRAY_SIZE(urls); i++) {
		bool failed = true;
		for (uint64_t n = 1; failed; n++) {
			fault_alloc_fail(n);
			const struct cloud_options *how = i == 3 ? &await : &options;
			int r = cloud_open(urls[i], how, nullptr, &store);
			failed = fault_alloc_stop();
			ck_assert_msg(r == (failed ? -ENOMEM : 0), "%s: %d", urls[i], r);
			if (r == 0)
				block_store_free(store);
		}
	}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("cloud_open");
	TCase *tcase = tcase_create("cloud_open");
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, memory);
	tcase_add_test(tcase, a_directory);
	tcase_add_test(tcase, a_directory_that_is_awaited);
	tcase_add_test(tcase, a_directory_that_vanished_and_came_back);
	tcase_add_test(tcase, buckets);
	tcase_add_test(tcase, invalid_urls);
	tcase_add_test(tcase, no_memory);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
