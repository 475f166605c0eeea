/* The rules of the readdir cache that e2e.listings cannot reach: eviction, expiry and interrupted requests. */
#include <check.h>
#include <linux/fuse.h>
#include <stdlib.h>
#include <string.h>

#include "fs/core/reply/readdir_cache.h"

constexpr int ID = 7;
constexpr int RIVAL = ID + READDIR_CACHE_SLOTS;

static struct readdir_cache *cache;
static unsigned drops;

static void drop(void *, uint64_t id)
{
	ck_assert_uint_eq(id, ID);
	drops++;
}

static void setup(void)
{
	drops = 0;
	ck_assert_int_eq(readdir_cache_new(drop, nullptr, &cache), 0);
	ck_assert(readdir_cache_acquire(cache, ID, 0));
}

static void teardown(void)
{
	readdir_cache_free(cache);
}

/* Serves a READDIR of a directory that has one entry. */
static void list_at(uint64_t offset)
{
	const struct fuse_dirent entry = {.off = 1, .namelen = 8};
	uint8_t reply[sizeof(entry) + 8] = {};
	struct readdir_cache_read read = {.id = ID, .offset = offset};

	memcpy(reply, &entry, sizeof(entry));
	readdir_cache_begin(cache, &read);
	readdir_cache_reply(cache, &read,
			    (struct slice){.data = reply, .size = offset == 0 ? sizeof(reply) : 0});
}

START_TEST(test_one_handle_at_a_time)
{
	ck_assert(!readdir_cache_acquire(cache, ID, 0));
	ck_assert(!readdir_cache_acquire(cache, RIVAL, 0));
	ck_assert(readdir_cache_acquire(cache, ID + 1, 0));
}
END_TEST

START_TEST(test_only_the_first_change_after_a_listing_drops)
{
	readdir_cache_changed(cache, ID);
	list_at(0);
	list_at(1);
	readdir_cache_changed(cache, RIVAL);
	ck_assert_uint_eq(drops, 0);
	readdir_cache_changed(cache, ID);
	readdir_cache_changed(cache, ID);
	ck_assert_uint_eq(drops, 1);
}
END_TEST

START_TEST(test_eviction_drops)
{
	list_at(0);
	readdir_cache_release(cache, ID);
	ck_assert(readdir_cache_acquire(cache, RIVAL, 0));
	ck_assert_uint_eq(drops, 1);
}
END_TEST

START_TEST(test_expiry_drops)
{
	list_at(0);
	list_at(1);
	for (unsigned late = 0; late < 2; late++) {
		readdir_cache_release(cache, ID);
		ck_assert(readdir_cache_acquire(cache, ID, READDIR_CACHE_AGE_MAX_MS + late));
		ck_assert_uint_eq(drops, late);
	}
}
END_TEST

START_TEST(test_an_overtaken_request_is_ignored)
{
	struct readdir_cache_read interrupted = {.id = ID, .offset = 5};

	readdir_cache_begin(cache, &interrupted);
	list_at(0);
	readdir_cache_reply(cache, &interrupted, (struct slice){.size = 0});
	list_at(1);
	ck_assert_uint_eq(drops, 0);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("readdir_cache");
	TCase *cases = tcase_create("all");
	tcase_add_checked_fixture(cases, setup, teardown);
	tcase_add_test(cases, test_one_handle_at_a_time);
	tcase_add_test(cases, test_only_the_first_change_after_a_listing_drops);
	tcase_add_test(cases, test_eviction_drops);
	tcase_add_test(cases, test_expiry_drops);
	tcase_add_test(cases, test_an_overtaken_request_is_ignored);
	suite_add_tcase(suite, cases);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
