/* Key objects: the test vector of bucket-format.md, damage, bounds, and their life in a bucket. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <openssl/evp.h>

#include "base/hex.h"
#include "base/text/utf8.h"
#include "cloud/backend/block_key.h"
#include "cloud/backend/block_wrapper.h"
#include "cloud/cloud.h"
#include "cloud/keys/key_audit.h"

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

	ck_assert_int_eq(key_ring_read(store, id, &ring, nullptr), 0);
	return ring;
}

static int put(enum block_key_kind kind, uint64_t number)
{
	char name[BLOCK_KEY_MAX + 1];

	(void)block_key_format(&(struct block_key){.kind = kind, .position = number}, name);
	return block_store_put(store, name, "x", 1, BLOCK_NO_FRAME, nullptr);
}

START_TEST(the_test_vector_opens_with_its_passphrase_only)
{
	struct key_object forged;
	struct master_key key;

	const struct slice typed = utf8_trim(text_of("\xef\xbb\xbfpassphrase\r\n"));
	ck_assert_int_eq(key_object_unwrap(&object, typed, &key), 0);
	for (size_t i = 0; i < sizeof(key.bytes); i++)
		ck_assert_uint_eq(key.bytes[i], i);
	ck_assert_int_eq(key_object_unwrap(&object, text_of("passphrase "), &key), -EKEYREJECTED);
	ck_assert_int_eq(parse_forged(27, 0, &forged), 0);
	ck_assert_int_eq(key_object_unwrap(&forged, typed, &key), -EKEYREJECTED);
}
END_TEST

START_TEST(fips_mode_is_named)
{
	struct master_key key;
	struct reterr why;

	ck_assert_int_eq(EVP_default_properties_enable_fips(nullptr, 1), 1);
	const int r = key_object_unwrap(&object, text_of("passphrase"), &key);
	ck_assert_int_eq(EVP_default_properties_enable_fips(nullptr, 0), 1);
	ck_assert_int_eq(key_object_explain(r, "open it", object.cost, &why), -ENOSYS);
	ck_assert_ptr_nonnull(strstr(why.text, "no scrypt, as in FIPS mode"));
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

START_TEST(a_pasted_recovery_key_is_understood)
{
	struct master_key key;

	ck_assert_int_eq(
		recovery_key_parse(
			text_of("\xc2\xa0 'Protofs-key-000102030405060708090A0B0C0D0E0F\r\n"
				"101112131415161718191a1b1c1d1e1f'\t"),
			&key),
		0);
	for (size_t i = 0; i < sizeof(key.bytes); i++)
		ck_assert_uint_eq(key.bytes[i], i);
	ck_assert_int_eq(recovery_key_parse(text_of(" Protofs-key-00"), &key), -EINVAL);
	ck_assert_int_eq(recovery_key_parse(text_of("protofs key"), &key), -ENOMSG);
}
END_TEST

/* Stands for the object of another passphrase. */
static struct key_object other_object(uint8_t number)
{
	struct key_object other;

	ck_assert_int_eq(parse_forged(32, (uint8_t)(128 + number), &other), 0);
	return other;
}

static void add(const struct key_object *added)
{
	const struct key_ring ring = ring_of(&object.id);
	ck_assert_int_eq(key_ring_add(store, &ring, added, nullptr), 0);
}

static struct key_audit audit_by(const struct key_record *known)
{
	struct key_audit audit;

	ck_assert_int_eq(key_audit_read(store, &object.id, known, &audit, nullptr), 0);
	return audit;
}

/* As a store that knows only OBJECT. */
static struct key_audit repaired(void)
{
	const struct key_record known = key_record_of(&object);
	struct key_audit audit = audit_by(&known);

	ck_assert_int_eq(key_audit_repair(store, &audit, nullptr), 0);
	return audit;
}

static void check_only(const struct key_object *expected)
{
	const struct key_ring ring = ring_of(&object.id);
	ck_assert(ring.count == 1 && ring.unusable == 0 && key_ring_has(&ring, expected));
}

START_TEST(a_new_object_replaces_only_those_of_its_key)
{
	const struct key_object next = other_object(1);
	struct key_object foreign;

	ck_assert_int_eq(parse_forged(8, 0, &foreign), 0);
	add(&foreign);
	struct key_audit audit = repaired(), outdated = audit;
	ck_assert_int_eq(key_audit_replace(store, &audit, &next, nullptr), 0);
	ck_assert_int_eq(key_audit_repair(store, &audit, nullptr), 0);
	check_only(&next);
	ck_assert_uint_eq(ring_of(&object.id).number_last, 3);
	ck_assert_uint_eq(ring_of(&foreign.id).count, 1);
	const struct key_object late = other_object(2);
	ck_assert_int_eq(key_audit_replace(store, &outdated, &late, nullptr), -EAGAIN);
}
END_TEST

START_TEST(stray_objects_cost_bounded_work_and_are_removed)
{
	for (uint64_t i = 1; i <= 200; i++)
		ck_assert_int_eq(put(BLOCK_KEY_WRAPPED, i), 0);
	ck_assert_int_eq(put(BLOCK_KEY_WRAPPED, BLOCK_KEY_POSITION_MAX), 0);
	ck_assert_uint_eq(ring_of(&object.id).unusable, KEY_RING_READ_MAX);
	ck_assert_int_eq(repaired().problem.code, 0);
	check_only(&object);
	for (unsigned i = 0; i < KEY_RING_MAX; i++)
		add(&object);
	ck_assert_uint_eq(ring_of(&object.id).count, KEY_RING_MAX);
	ck_assert_int_eq(repaired().problem.code, -E2BIG);
}
END_TEST

START_TEST(an_edit_of_any_byte_is_found_without_the_passphrase)
{
	const struct key_record none = {};
	struct key_object forged = object;

	ck_assert_int_eq(repaired().problem.code, 0);
	for (size_t i = 0; i < KEY_OBJECT_SIZE - KEY_CHECKSUM_SIZE; i++) {
		(void)parse_forged(i, object.bytes[i] ^ 1, &forged);
		ck_assert_int_eq(key_ring_delete(store, 1, nullptr), 0);
		ck_assert_int_eq(block_store_put(store, "keys/00000000000000000001", bytes,
						 sizeof(bytes), BLOCK_NO_FRAME, nullptr),
				 0);
		ck_assert_int_lt(audit_by(&none).problem.code, 0);
	}
}
END_TEST

static int calls_left;

static int fail_later(struct block_wrapper *wrapper, struct block_call *call, struct reterr *err)
{
	return calls_left-- == 0 ? -EIO : block_wrapper_pass(wrapper, call, err);
}

START_TEST(an_interrupted_change_leaves_a_passphrase_and_any_store_completes_it)
{
	static const struct block_wrapper_ops ops = {.around = fail_later};
	const struct key_object next = other_object(1);
	struct key_audit audit = repaired();

	store = block_wrapper_new(sizeof(struct block_wrapper), &ops, store);
	ck_assert_ptr_nonnull(store);
	calls_left = _i;
	ck_assert(key_audit_replace(store, &audit, &next, nullptr) < 0 ||
		  key_audit_repair(store, &audit, nullptr) < 0);
	ck_assert_uint_ge(ring_of(&object.id).count, 1);
	ck_assert_int_eq(repaired().problem.code, 0);
	check_only(_i == 0 ? &object : &next);
}
END_TEST

START_TEST(a_change_by_an_earlier_version_is_never_undone)
{
	const struct key_object next = other_object(1);
	const bool logged = _i;

	add(&object);
	if (logged)
		(void)repaired();
	add(&next);
	ck_assert_int_eq(key_ring_delete(store, 1, nullptr), 0);
	struct key_audit audit = repaired();
	check_only(&next);
	ck_assert(audit.unverifiable == !logged && (audit.problem.code < 0) == logged);
	ck_assert_int_eq(key_ring_delete(store, 2, nullptr), 0);
	audit = audit_by(&audit.record);
	ck_assert(audit.problem.code == -ENOKEY && !key_audit_can_repair(&audit));
}
END_TEST

START_TEST(a_record_keeps_the_newest_retired_objects_and_detects_damage)
{
	struct key_record record = key_record_of(&object), parsed;
	uint8_t encoded[KEY_RECORD_SIZE_MAX];

	for (unsigned i = 0; i <= KEY_RETIRED_MAX; i++) {
		const struct key_object next = other_object((uint8_t)i);
		key_record_advance(&record, &next);
	}
	record.state = KEY_RECORD_IN_DOUBT;
	const struct slice all = {.data = encoded, .size = key_record_encode(&record, encoded)};
	const struct key_object oldest = other_object(0);
	ck_assert_int_eq(key_record_parse(all, &parsed), 0);
	ck_assert(parsed.state == record.state && parsed.generation == KEY_RETIRED_MAX + 1);
	ck_assert_int_eq(key_record_judge(&parsed, &oldest), KEY_RETIRED);
	ck_assert_int_eq(key_record_judge(&parsed, &object), KEY_UNKNOWN);
	for (size_t i = 0; i < all.size; i++) {
		ck_assert_int_eq(
			key_record_parse((struct slice){.data = encoded, .size = i}, &parsed),
			-EBADMSG);
		encoded[i] ^= 1;
		ck_assert_int_eq(key_record_parse(all, &parsed), -EBADMSG);
		encoded[i] ^= 1;
	}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("keys");
	TCase *tcase = tcase_create("keys");
	tcase_set_timeout(tcase, 120);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, the_test_vector_opens_with_its_passphrase_only);
	tcase_add_test(tcase, fips_mode_is_named);
	tcase_add_test(tcase, damage_and_excessive_costs_are_refused);
	tcase_add_test(tcase, a_new_object_replaces_only_those_of_its_key);
	tcase_add_test(tcase, a_pasted_recovery_key_is_understood);
	tcase_add_test(tcase, stray_objects_cost_bounded_work_and_are_removed);
	tcase_add_test(tcase, an_edit_of_any_byte_is_found_without_the_passphrase);
	tcase_add_loop_test(
		tcase, an_interrupted_change_leaves_a_passphrase_and_any_store_completes_it, 0, 9);
	tcase_add_loop_test(tcase, a_change_by_an_earlier_version_is_never_undone, 0, 2);
	tcase_add_test(tcase, a_record_keeps_the_newest_retired_objects_and_detects_damage);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
