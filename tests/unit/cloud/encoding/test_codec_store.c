/* The wrapper that compresses and encrypts, seen from above and from the remote below it. */
#include <check.h>
#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/model/errors.h"
#include "cloud/backend/block_wrapper.h"
#include "cloud/encoding/object.h"
#include "cloud/manifest/chain.h"
#include "tests/lib/faulty_store.h"
#include "tests/lib/wait.h"

#define SEGMENT "wal/00000000-0000-4000-8000-000000000001/"
#define BLOCK SEGMENT "00000000000000000000"
#define NEXT SEGMENT "00000000000005242880"
#define LAST SEGMENT "00000000000010485760"
#define DELTA LAST "+0000000100-0000004100"
constexpr char MANIFEST[] = "roots/00000000000000000001";
constexpr char PLAIN_MANIFEST[] = "{\"version\":1,\"n\":1}";

constexpr int SIZE = 5 << 20;
constexpr int SMALL_BLOCK = 1 << 20;
constexpr int CHUNK = OBJECT_CHUNK_SIZE;
enum mode { COMPRESSED, ENCRYPTED, BOTH, MODES, OTHER_KEY = MODES };

static const struct codec_options modes[] = {
	[COMPRESSED] = {.compress = true},
	[ENCRYPTED] = {.encrypt = true, .key = {1}},
	[BOTH] = {.encrypt = true, .key = {1}, .compress = true},
	[OTHER_KEY] = {.encrypt = true, .key = {2}, .compress = true},
};

static struct block_store *remote, *store;
static uint8_t *plain, *got, *raw;
static struct block_head head;
static struct reterr err;

/* A new connection to the remote, which counts its requests. */
static void connect_as(int mode)
{
	block_store_free(store);
	ck_assert_int_eq(faulty_store_new(remote, &(struct faulty_options){}, &store), 0);
	ck_assert_int_eq(block_store_counting_new(store, &store), 0);
	ck_assert_int_eq(block_store_codec_new(store, &modes[mode], &store), 0);
}

/* Two chunks of three are random, the third is text. */
static void setup(void)
{
	static const char text[8] = {'a', ' ', 's', 'e', 'c', 'r', 'e', 't'};
	uint64_t x = 1;
	plain = malloc(SIZE);
	got = malloc(SIZE);
	raw = malloc(object_bound(SIZE) + 1);
	ck_assert(plain && got && raw);
	for (size_t i = 0; i < SIZE; i += 8) {
		x = x * 6364136223846793005U + 1442695040888963407U;
		const uint64_t mixed = x ^ x >> 29;
		memcpy(plain + i, i / CHUNK % 3 ? (const void *)&mixed : text, sizeof(text));
	}
	ck_assert_int_eq(block_store_memory_new(1 << 30, &remote), 0);
}

static void teardown(void)
{
	block_store_free(store);
	block_store_free(remote);
	store = nullptr;
	free(plain);
	free(got);
	free(raw);
}

static void put(const char *key, size_t size)
{
	ck_assert_int_eq(block_store_put(store, key, plain, size, 7, &err), 0);
}

static size_t read_raw(const char *key)
{
	ck_assert_int_eq(block_store_get(remote, key, raw, object_bound(SIZE), &head, &err), 0);
	return (size_t)head.size;
}

static void write_raw(const char *key, const void *data, size_t size)
{
	ck_assert_int_eq(block_store_delete(remote, key, &err), 0);
	ck_assert_int_eq(block_store_put(remote, key, data, size, BLOCK_NO_FRAME, &err), 0);
}

static int get(const char *key)
{
	return block_store_get(store, key, got, SIZE, &head, &err);
}

static void check_range(size_t offset, size_t size, size_t expected)
{
	size_t count = SIZE_MAX;
	ck_assert_int_eq(block_store_get_range(store, BLOCK, got, size, offset, &count, &err), 0);
	ck_assert_uint_eq(count, expected);
	ck_assert(count == 0 || memcmp(got, plain + offset, count) == 0);
}

static struct block_store_status status(void)
{
	struct block_store_status s;
	block_store_status(store, &s);
	return s;
}

START_TEST(test_round_trip)
{
	static const size_t sizes[] = {0, 1, 8, 4096, CHUNK - 1, CHUNK, CHUNK + 1, SIZE};
	connect_as(_i);
	for (size_t i = 0; i < ARRAY_SIZE(sizes); i++) {
		const size_t size = sizes[i];
		const struct hash hash = hash_of(plain, size);
		put(BLOCK, size);
		ck_assert_int_eq(block_store_put(store, BLOCK, plain, size, 7, &err), -EEXIST);
		ck_assert_int_eq(block_store_get(store, BLOCK, got, size, &head, &err), 0);
		ck_assert(head.size == size && memcmp(got, plain, size) == 0);
		ck_assert_int_eq(block_store_head(store, BLOCK, &head, &err), 0);
		ck_assert(head.size == size && head.recorded && hash_equal(&head.hash, &hash));
		ck_assert_uint_eq(head.first_frame, size > 7 ? 7 : BLOCK_NO_FRAME);
		if (size > 0)
			ck_assert_int_eq(block_store_get(store, BLOCK, got, size / 2, &head, &err),
					 -EFBIG);
		check_range(size / 3, SIZE, size - size / 3);
		check_range(size / 2, size / 4, size / 4);
		check_range(size + 1, 1, 0);
		ck_assert_int_eq(block_store_delete(store, BLOCK, &err), 0);
		ck_assert_int_eq(get(BLOCK), -ENOENT);
	}
}
END_TEST

START_TEST(test_largest_block)
{
	uint8_t *zeros = calloc(1, BLOCK_STORE_SIZE_MAX + 1);
	size_t count = 0;
	ck_assert_ptr_nonnull(zeros);
	connect_as(ENCRYPTED);
	ck_assert_int_eq(block_store_put(store, BLOCK, zeros, BLOCK_STORE_SIZE_MAX + 1, 0, &err),
			 -EFBIG);
	ck_assert_int_eq(block_store_put(store, BLOCK, zeros, BLOCK_STORE_SIZE_MAX, 0, &err), 0);
	ck_assert_int_eq(
		block_store_get_range(store, BLOCK, got, 9, BLOCK_STORE_SIZE_MAX - 2, &count, &err),
		0);
	ck_assert_uint_eq(count, 2);
	free(zeros);
}
END_TEST

START_TEST(test_remote_sees_no_plaintext)
{
	const struct hash hash = hash_of(plain, 4000);
	connect_as(_i);
	put(DELTA, 4000);
	put(MANIFEST, 4000);
	ck_assert_int_eq(block_store_replace(store, "owner", plain, 4000, &err), 0);
	const char *const keys[] = {DELTA, MANIFEST, "owner"};
	for (size_t i = 0; i < ARRAY_SIZE(keys); i++) {
		const size_t size = read_raw(keys[i]);
		ck_assert_int_eq(!memmem(raw, size, "a secret", 8), modes[_i].encrypt);
		ck_assert_int_eq(!memmem(raw, size, hash.bytes, HASH_SIZE), modes[_i].encrypt);
		ck_assert_uint_eq(head.first_frame, BLOCK_NO_FRAME);
		/* A small delta is compressed only if it is no secret. */
		ck_assert_int_eq(size < 4000, _i == COMPRESSED || (_i == BOTH && i > 0));
	}
}
END_TEST

START_TEST(test_every_byte_is_verified)
{
	connect_as(_i);
	put(BLOCK, 300);
	const size_t size = read_raw(BLOCK);
	for (size_t i = 0; i < size; i++) {
		raw[i] ^= 1;
		write_raw(BLOCK, raw, size);
		ck_assert_msg(get(BLOCK) == -EBADMSG, "byte %zu", i);
		raw[i] ^= 1;
		write_raw(BLOCK, raw, i);
		ck_assert_msg(get(BLOCK) == -EBADMSG, "length %zu", i);
		ck_assert_int_eq(block_store_head(store, BLOCK, &head, &err), 0);
		ck_assert_uint_eq(head.size, 0);
	}
	raw[size] = 0;
	write_raw(BLOCK, raw, size + 1);
	ck_assert_int_eq(get(BLOCK), -EBADMSG);
	write_raw(NEXT, raw, size);
	ck_assert_int_eq(get(NEXT), -EBADMSG);
	write_raw(BLOCK, raw, size);
	ck_assert_int_eq(get(BLOCK), 0);
}
END_TEST

START_TEST(test_chunks_cannot_be_mixed)
{
	constexpr int SEALED = CHUNK + CIPHER_TAG_SIZE;
	constexpr int FIRST = OBJECT_PREFIX_SIZE + 44 + CIPHER_TAG_SIZE;
	size_t count;
	connect_as(_i);
	ck_assert_int_eq(block_store_put(store, BLOCK, plain + CHUNK, 2 * CHUNK, 0, &err), 0);
	const size_t size = read_raw(BLOCK);
	memcpy(raw + FIRST, raw + FIRST + SEALED, SEALED);
	write_raw(BLOCK, raw, size);
	ck_assert_int_eq(block_store_get_range(store, BLOCK, got, 1, 0, &count, &err), -EBADMSG);
	ck_assert_int_eq(block_store_get_range(store, BLOCK, got, 1, CHUNK, &count, &err), 0);

	/* The same plaintext in another version of the object, whose header is not the cached one. */
	ck_assert_int_eq(block_store_delete(store, BLOCK, &err), 0);
	ck_assert_int_eq(block_store_put(store, BLOCK, plain + CHUNK, 2 * CHUNK, 0, &err), 0);
	ck_assert_int_eq(block_store_get_range(store, BLOCK, got, 1, CHUNK, &count, &err), 0);
	memcpy(got, raw + FIRST + SEALED, SEALED);
	ck_assert_uint_eq(read_raw(BLOCK), size);
	memcpy(raw + FIRST + SEALED, got, SEALED);
	write_raw(BLOCK, raw, size);
	ck_assert_int_eq(block_store_get_range(store, BLOCK, got, 1, CHUNK, &count, &err),
			 -EBADMSG);
}
END_TEST

START_TEST(test_cost_of_a_range)
{
	connect_as(_i);
	put(BLOCK, SIZE);
	connect_as(_i);
	check_range(2 * CHUNK - 2048, 4096, 4096);
	ck_assert_uint_eq(status().requests[BLOCK_REQUEST_GET], 2);
	ck_assert_uint_le(status().bytes_received, 261 << 10);
	check_range(SIZE - 4096, 4096, 4096);
	ck_assert_uint_eq(status().requests[BLOCK_REQUEST_GET], 3);
}
END_TEST

/* ---- The first range of an object in a bucket ---- */

static atomic_uint ranges; /* requested since the read began */
static bool header_waits;  /* until the request for the chunks has been sent */

static int bucket_around(struct block_wrapper *wrapper, struct block_call *call, struct reterr *why)
{
	(void)atomic_fetch_add(&ranges, 1);
	while (header_waits && call->offset == 0 && atomic_load(&ranges) < 2)
		poll_pause();
	return block_wrapper_pass(wrapper, call, why);
}

static void bucket_status(struct block_wrapper *, struct block_store_status *s)
{
	s->place = "s3";
}

static void connect_to_bucket(int mode)
{
	static const struct block_wrapper_ops ops = {.around = bucket_around,
						     .status = bucket_status};

	block_store_free(store);
	ck_assert_int_eq(faulty_store_new(remote, &(struct faulty_options){}, &store), 0);
	ck_assert_int_eq(block_store_counting_new(store, &store), 0);
	struct block_wrapper *bucket = block_wrapper_new(sizeof(*bucket), &ops, store);
	ck_assert_ptr_nonnull(bucket);
	ck_assert_int_eq(block_store_codec_new(&bucket->base, &modes[mode], &store), 0);
}

/* Uploads a new block, in which ZEROS of 64 bytes are zero, and reads a range. Returns its GETs. */
static unsigned first_read(size_t zeros, size_t offset, bool at_once)
{
	static uint64_t number, x = 1;
	char key[BLOCK_KEY_MAX + 1];
	size_t count = 0;

	for (size_t i = 0; i < SMALL_BLOCK; i++) {
		x = x * 6364136223846793005U + 1442695040888963407U;
		plain[i] = i % 64 < zeros ? 0 : (uint8_t)(x >> 56);
	}
	(void)block_key_of_block(&(struct uuid){{1}}, SMALL_BLOCK * number++, key);
	header_waits = false;
	put(key, SMALL_BLOCK);
	header_waits = at_once;
	atomic_store(&ranges, 0);
	ck_assert_int_eq(block_store_get_range(store, key, got, CHUNK, offset, &count, &err), 0);
	ck_assert_uint_eq(count, SMALL_BLOCK - offset < CHUNK ? SMALL_BLOCK - offset : CHUNK);
	ck_assert(memcmp(got, plain + offset, count) == 0);
	return atomic_load(&ranges);
}

START_TEST(test_a_first_range_takes_one_round_trip)
{
	connect_to_bucket(_i);
	ck_assert_uint_eq(first_read(0, 5 * CHUNK, true), 2);
	ck_assert_uint_le(status().bytes_received, CHUNK + 2 * OBJECT_START_SIZE + CIPHER_TAG_SIZE);
	ck_assert_uint_eq(first_read(0, SMALL_BLOCK - 1, true), 2);
	/* Data that compresses differently costs one wrong guess. */
	ck_assert_uint_eq(first_read(32, 5 * CHUNK, true), modes[_i].compress ? 3 : 2);
	ck_assert_uint_eq(first_read(32, 6 * CHUNK + 1, true), 2);
	ck_assert_uint_eq(first_read(33, 3 * CHUNK, true), 2);
	ck_assert_uint_eq(first_read(32, 0, true), 2);
}
END_TEST

START_TEST(test_wrong_guesses_stop)
{
	connect_to_bucket(COMPRESSED);
	for (size_t i = 0; i < 6; i++)
		ck_assert_uint_eq(first_read(i % 2 ? 0 : 48, 6 * CHUNK, false), i < 2 ? 3 : 2);
	for (size_t i = 0; i < 4; i++)
		ck_assert_uint_eq(first_read(0, 6 * CHUNK, i == 3), 2);
}
END_TEST

static int note_size(void *arg, const char *, uint64_t size)
{
	uint64_t **next = arg;
	*(*next)++ = size;
	return 0;
}

START_TEST(test_listing)
{
	uint64_t sizes[4], *next = sizes;
	connect_as(_i);
	put(BLOCK, SIZE);
	put(NEXT, 12345); /* the segment ended here, and a fenced writer went on */
	put(LAST, SIZE);
	put(DELTA, 4000);
	connect_as(_i);
	ck_assert_int_eq(block_store_list(store, "wal/", "", note_size, &next, &err), 0);
	ck_assert(sizes[0] == SIZE && sizes[1] == 12345 && sizes[2] == SIZE && sizes[3] == 4000);
	ck_assert_uint_eq(status().requests[BLOCK_REQUEST_GET], 1);

	const char *const keys[] = {BLOCK, NEXT, LAST, DELTA};
	for (size_t i = 0; i < ARRAY_SIZE(keys); i++)
		write_raw(keys[i], raw, read_raw(keys[i]) - (i == 0 ? 1 : 2));
	next = sizes;
	ck_assert_int_eq(block_store_list(store, "wal/", "", note_size, &next, &err), 0);
	ck_assert(sizes[0] == 0 && sizes[1] == 0 && sizes[2] < SIZE && sizes[3] == 0);
}
END_TEST

static const struct {
	int written, opened, error; /* written -1: plain */
} mismatches[] = {
	{BOTH, OTHER_KEY, -EKEYREJECTED},      {BOTH, COMPRESSED, -ENOKEY},
	{COMPRESSED, BOTH, -EKEYREJECTED},     {-1, BOTH, -EKEYREJECTED},
	{-1, COMPRESSED, -ERR_WRONG_ENCODING},
};

START_TEST(test_another_format_changes_nothing)
{
	const int error = mismatches[_i].error;
	const char *const keys[] = {BLOCK};
	size_t count;
	if (mismatches[_i].written < 0) {
		write_raw(MANIFEST, PLAIN_MANIFEST, strlen(PLAIN_MANIFEST));
		write_raw(BLOCK, plain, 1000);
	} else {
		connect_as(mismatches[_i].written);
		put(MANIFEST, 100);
		put(BLOCK, 1000);
	}
	connect_as(mismatches[_i].opened);
	ck_assert_int_eq(block_store_put(store, NEXT, plain, 1, 0, &err), error);
	ck_assert_int_eq(block_store_replace(store, "owner", plain, 1, &err), error);
	ck_assert_int_eq(block_store_delete(store, BLOCK, &err), error);
	ck_assert_int_eq(block_store_delete_all(store, keys, 1, &err), error);
	ck_assert_int_eq(block_store_head(store, BLOCK, &head, &err), error);
	ck_assert_int_eq(block_store_get_range(store, BLOCK, got, 1, 0, &count, &err), error);
	ck_assert_int_eq(get(MANIFEST), error);
	ck_assert_int_eq(get(BLOCK), error);
	ck_assert_ptr_null(strstr(err.text, "corrupt"));
	ck_assert_uint_eq(status().requests[BLOCK_REQUEST_PUT], 0);
	ck_assert_uint_eq(status().requests[BLOCK_REQUEST_DELETE], 0);
}
END_TEST

START_TEST(test_without_the_wrapper)
{
	uint8_t id[CODEC_KEY_ID_SIZE] = {};
	struct codec_format format;
	struct manifest manifest;
	struct hash hash;
	ck_assert_int_eq(codec_probe(remote, &err, &format), -ENOENT);
	connect_as(_i);
	put("roots/00000000000000000002", 100);
	write_raw(MANIFEST, "damaged", 7);
	ck_assert_int_eq(codec_probe(remote, &err, &format), 0);
	ck_assert_int_eq(format.kind, modes[_i].encrypt ? CODEC_ENCRYPTED : CODEC_COMPRESSED);
	if (modes[_i].encrypt)
		ck_assert_int_eq(codec_key_id(modes[_i].key, id), 0);
	ck_assert_mem_eq(format.key_id, id, sizeof(id));
	ck_assert_int_eq(manifest_get(remote, 2, &err, &manifest, &hash, nullptr),
			 modes[_i].encrypt ? -ENOKEY : -ERR_WRONG_ENCODING);

	/* Released versions hand the object to this parser. */
	const struct slice text = {.data = raw, .size = read_raw("roots/00000000000000000002")};
	ck_assert_int_eq(manifest_parse(text, &manifest, &err), -EPROTONOSUPPORT);
	ck_assert_ptr_nonnull(strstr(err.text, "use a newer protofs"));
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("codec store");
	TCase *tcase = tcase_create("codec");
	tcase_set_timeout(tcase, 120);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_loop_test(tcase, test_round_trip, 0, MODES);
	tcase_add_test(tcase, test_largest_block);
	tcase_add_loop_test(tcase, test_remote_sees_no_plaintext, 0, MODES);
	tcase_add_loop_test(tcase, test_every_byte_is_verified, 0, MODES);
	tcase_add_loop_test(tcase, test_chunks_cannot_be_mixed, 0, MODES);
	tcase_add_loop_test(tcase, test_cost_of_a_range, 0, MODES);
	tcase_add_loop_test(tcase, test_a_first_range_takes_one_round_trip, 0, MODES);
	tcase_add_test(tcase, test_wrong_guesses_stop);
	tcase_add_loop_test(tcase, test_listing, 0, MODES);
	tcase_add_loop_test(tcase, test_another_format_changes_nothing, 0,
			    (int)ARRAY_SIZE(mismatches));
	tcase_add_loop_test(tcase, test_without_the_wrapper, 0, MODES);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
