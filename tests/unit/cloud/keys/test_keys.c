/* Key objects: the test vector of bucket-format.md, damage, bounds, and their life in a bucket. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/hex.h"
#include "cloud/backend/block_key.h"
#include "cloud/cloud.h"
#include "cloud/keys/key_ring.h"

static const char vector[] = "5046534b455930315538a257322cfcdbc4856f825b5a9f960e08010100000000"
			     "202122232425262728292a2b2c2d2e2f303132333435363738393a3b3c3d3e3f"
			     "373536929219785e344d4a65752ac01f4b992841279c2ff0d4be2f8ddcb311a3"
			     "28dd0810408c966efc2a6f2a0ae2cbb8fdc81fe4f8fbf895d437c5991b6ef22a";

static uint8_t bytes[KEY_OBJECT_SIZE];
static struct key_object object;
static struct block_store *store;

static struct slice text_of(const char *text)
{
	return (struct slice){.data = (const uint8_t *)text, .size = strlen(text)};
}

static int parse(size_t size, struct key_object *ret)
{
	return key_object_parse((struct slice){.data = bytes, .size = size}, ret);
}

/* Sets one byte, and corrects the checksum. */
static int parse_forged(size_t at, uint8_t value, struct key_object *ret)
{
	memcpy(bytes, object.bytes, sizeof(bytes));
	bytes[at] = value;
	ck_assert_int_eq(key_object_set_checksum(bytes), 0);
	return parse(sizeof(bytes), ret);
}

static void setup(void)
{
	ck_assert_int_eq(hex_parse(vector, strlen(vector), bytes, sizeof(bytes)), 0);
	ck_assert_int_eq(parse(sizeof(bytes), &object), 0);
	ck_assert_int_eq(block_store_memory_new(1 << 20, &store), 0);
}

static void teardown(void)
{
	block_store_free(store);
}

static struct key_ring ring_of(const struct key_id *id)
{
	struct key_ring ring;

	ck_assert_int_eq(key_ring_read(store, id, &ring, NULL), 0);
	return ring;
}

static int put(enum block_key_kind kind, uint64_t number)
{
	char name[BLOCK_KEY_MAX + 1];

	(void)block_key_format(&(struct block_key){.kind = kind, .position = number}, name);
	return block_store_put(store, name, "x", 1, BLOCK_NO_FRAME, NULL);
}

START_TEST(the_test_vector_opens_with_its_passphrase_only)
{
	struct key_object forged;
	struct master_key key;

	const struct slice typed = key_secret_trim(text_of("\xef\xbb\xbfpassphrase\r\n"));
	ck_assert_int_eq(key_object_unwrap(&object, typed, &key), 0);
	for (size_t i = 0; i < sizeof(key.bytes); i++)
		ck_assert_uint_eq(key.bytes[i], i);
	ck_assert_int_eq(key_object_unwrap(&object, text_of("passphrase "), &key), -EKEYREJECTED);
	ck_assert_int_eq(parse_forged(27, 0, &forged), 0);
	ck_assert_int_eq(key_object_unwrap(&forged, typed, &key), -EKEYREJECTED);
}
END_TEST

START_TEST(damage_and_excessive_costs_are_refused)
{
	struct key_object other;

	for (size_t i = 0; i < sizeof(bytes); i++) {
		ck_assert_int_eq(parse(i, &other), -EBADMSG);
		bytes[i] ^= 1;
		ck_assert_int_eq(parse(sizeof(bytes), &other), -EBADMSG);
		bytes[i] ^= 1;
	}
	ck_assert_int_eq(parse_forged(24, KEY_COST_MAX + 1, &other), -ENOTSUP);
	ck_assert_int_eq(parse_forged(24, KEY_COST_MIN - 1, &other), -ENOTSUP);
	ck_assert_int_eq(parse_forged(25, 255, &other), -ENOTSUP);
	ck_assert_int_eq(parse_forged(26, 255, &other), -ENOTSUP);
}
END_TEST

START_TEST(a_new_object_replaces_only_those_of_its_key)
{
	struct key_object foreign;
	struct key_ring ring;

	ck_assert_int_eq(parse_forged(8, 0, &foreign), 0);
	ck_assert_int_eq(key_ring_replace(store, &foreign, NULL), 0);
	ck_assert_int_eq(key_ring_replace(store, &object, NULL), 0);
	ck_assert_int_eq(key_ring_replace(store, &object, NULL), 0);
	ck_assert_uint_eq(ring_of(&object.id).count, 1);
	ck_assert_uint_eq(ring_of(&object.id).number_last, 3);
	ck_assert_uint_eq(ring_of(&foreign.id).count, 1);
	for (uint64_t i = 0; i < KEY_RING_MAX - 2; i++)
		ck_assert_int_eq(put(BLOCK_KEY_WRAPPED, 10 + i), 0);
	ck_assert_uint_eq(ring_of(&object.id).unusable, KEY_RING_MAX - 2);
	ck_assert_int_eq(put(BLOCK_KEY_WRAPPED, 100), 0);
	ck_assert_int_eq(key_ring_read(store, &object.id, &ring, NULL), -E2BIG);
}
END_TEST

START_TEST(no_manifest_is_put_without_a_key_object)
{
	ck_assert_int_eq(key_ring_keeper_new(store, &object, &store), 0);
	ck_assert_int_eq(put(BLOCK_KEY_BLOCK, 0), 0);
	ck_assert_uint_eq(ring_of(&object.id).count, 0);
	ck_assert_int_eq(put(BLOCK_KEY_ROOT, 7), 0);
	ck_assert_uint_eq(ring_of(&object.id).count, 1);
	/* An emptied bucket begins again at manifest 1. */
	ck_assert_int_eq(block_store_delete(store, "keys/00000000000000000001", NULL), 0);
	ck_assert_int_eq(put(BLOCK_KEY_ROOT, 1), 0);
	ck_assert_uint_eq(ring_of(&object.id).count, 1);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("keys");
	TCase *tcase = tcase_create("keys");
	tcase_set_timeout(tcase, 120);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, the_test_vector_opens_with_its_passphrase_only);
	tcase_add_test(tcase, damage_and_excessive_costs_are_refused);
	tcase_add_test(tcase, a_new_object_replaces_only_those_of_its_key);
	tcase_add_test(tcase, no_manifest_is_put_without_a_key_object);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
