/* When the monitor puts a key object. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>

#include "cloud/backend/block_key.h"
#include "cloud/backend/block_wrapper.h"
#include "cloud/cloud.h"
#include "cloud/keys/key_ring.h"
#include "store/remote/key_monitor.h"

static struct bucket_format format = {.record.state = KEY_RECORD_CURRENT};
static struct block_store *store;

static size_t key_objects_after_put(enum block_key_kind kind, uint64_t number)
{
	char name[BLOCK_KEY_MAX + 1];
	struct key_ring ring;

	(void)block_key_format(&(struct block_key){.kind = kind, .position = number}, name);
	ck_assert_int_eq(block_store_put(store, name, "x", 1, BLOCK_NO_FRAME, nullptr), 0);
	ck_assert_int_eq(key_ring_read(store, &format.id, &ring, nullptr), 0);
	return ring.count;
}

static void setup(void)
{
	const struct slice passphrase = {.data = (const uint8_t *)"x", .size = 1};

	ck_assert_int_eq(key_object_wrap(&format.key, passphrase, KEY_COST_MIN, false,
					 &format.record.object),
			 0);
	format.id = format.record.object.id;
	ck_assert_int_eq(block_store_memory_new(1 << 20, &store), 0);
}

START_TEST(no_manifest_is_put_without_a_key_object)
{
	ck_assert_int_eq(key_monitor_new(store, "", true, &format, &store), 0);
	ck_assert_uint_eq(key_objects_after_put(BLOCK_KEY_BLOCK, 0), 0);
	ck_assert_uint_eq(key_objects_after_put(BLOCK_KEY_ROOT, 7), 1);
	/* An emptied bucket begins again at manifest 1. */
	ck_assert_int_eq(key_ring_delete(store, 1, nullptr), 0);
	ck_assert_uint_eq(key_objects_after_put(BLOCK_KEY_ROOT, 1), 1);
	block_store_free(store);
}
END_TEST

START_TEST(a_foreign_bucket_gets_no_key_object)
{
	static const char plain[] = "{\"version\":1,\"of\":\"another filesystem\"}";
	char name[BLOCK_KEY_MAX + 1];
	struct block_store *bucket = store;

	ck_assert_int_eq(
		block_store_codec_new(store, &(struct codec_options){.encrypt = true}, &store), 0);
	ck_assert_int_eq(key_monitor_new(store, "", true, &format, &store), 0);
	ck_assert_uint_eq(key_objects_after_put(BLOCK_KEY_BLOCK, 0), 0);
	ck_assert_int_eq(block_store_put(bucket, block_key_of_manifest(1, name), plain,
					 sizeof(plain) - 1, BLOCK_NO_FRAME, nullptr),
			 0);
	ck_assert_uint_eq(key_objects_after_put(BLOCK_KEY_ROOT, 7), 0);
	block_store_free(store);
}
END_TEST

/* Reading a manifest up to number UNREADABLE_LAST fails with READ_ERROR. */
static uint64_t unreadable_last;
static int read_error;

static int fail_reads(struct block_wrapper *wrapper, struct block_call *call, struct reterr *err)
{
	struct block_key key;

	if (call->method == BLOCK_GET_RANGE && block_key_parse(call->key, &key) == 0 &&
	    key.kind == BLOCK_KEY_ROOT && key.position <= unreadable_last)
		return reterr_set(err, read_error, "injected");
	return block_wrapper_pass(wrapper, call, err);
}

static void start_with_unreadable_manifests(uint64_t count, int error)
{
	static const struct block_wrapper_ops ops = {.around = fail_reads};

	for (uint64_t n = 1; n <= count; n++)
		ck_assert_uint_eq(key_objects_after_put(BLOCK_KEY_ROOT, n), 0);
	unreadable_last = count;
	read_error = error;
	struct block_wrapper *failing = block_wrapper_new(sizeof(*failing), &ops, store);
	ck_assert_ptr_nonnull(failing);
	ck_assert_int_eq(key_monitor_new(&failing->base, "", true, &format, &store), 0);
}

START_TEST(failed_reads_fail_the_put_until_its_predecessor_is_readable)
{
	char name[BLOCK_KEY_MAX + 1];
	struct reterr err = {};

	start_with_unreadable_manifests(6, -EIO);
	ck_assert_int_eq(block_store_put(store, block_key_of_manifest(7, name), "x", 1,
					 BLOCK_NO_FRAME, &err),
			 -EIO);
	ck_assert_str_eq(err.text, "injected");
	ck_assert_uint_eq(key_objects_after_put(BLOCK_KEY_BLOCK, 0), 0);
	unreadable_last = 5;
	ck_assert_uint_eq(key_objects_after_put(BLOCK_KEY_ROOT, 7), 1);
	block_store_free(store);
}
END_TEST

START_TEST(corrupt_manifests_postpone_the_repair_but_not_the_upload)
{
	struct block_store_status status;

	start_with_unreadable_manifests(6, -EBADMSG);
	ck_assert_uint_eq(key_objects_after_put(BLOCK_KEY_ROOT, 7), 0);
	block_store_status(store, &status);
	ck_assert_int_eq(status.key_error.code, -ENOKEY);
	ck_assert_uint_eq(key_objects_after_put(BLOCK_KEY_ROOT, 8), 1);
	block_store_free(store);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("key_monitor");
	TCase *tcase = tcase_create("key_monitor");
	tcase_set_timeout(tcase, 120);
	tcase_add_checked_fixture(tcase, setup, nullptr);
	tcase_add_test(tcase, a_foreign_bucket_gets_no_key_object);
	tcase_add_test(tcase, no_manifest_is_put_without_a_key_object);
	tcase_add_test(tcase, failed_reads_fail_the_put_until_its_predecessor_is_readable);
	tcase_add_test(tcase, corrupt_manifests_postpone_the_repair_but_not_the_upload);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
