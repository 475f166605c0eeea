/* Segments from blocks and deltas: what is read is the segment, or an error that names what is missing. */
#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cloud/backend/block_key.h"
#include "cloud/cloud.h"
#include "tests/lib/fault_alloc.h"
#include "tests/lib/faulty_store.h"
#include "tests/lib/temp_dir.h"
#include "tests/lib/wait.h"

constexpr int BLOCK = 64 << 10;
constexpr int SEGMENT_MAX = 40 * BLOCK;

static char dir[TEMP_DIR_SIZE];
static struct block_store *memory, *faulty, *store;
static struct block_cache *cache;
static struct remote_reader *reader;
static uint8_t bytes[SEGMENT_MAX]; /* of the segment */
static struct uuid uuid;
static unsigned transfers; /* fixed, so that the number of requests does not depend on timing */

static char *block_key(uint64_t number, char key[static BLOCK_KEY_MAX + 1])
{
	const struct block_key parsed = {
		.kind = BLOCK_KEY_BLOCK, .segment = uuid, .position = number * BLOCK};
	return block_key_format(&parsed, key);
}

static char *delta_key(uint64_t number, uint64_t from, uint64_t to,
		       char key[static BLOCK_KEY_MAX + 1])
{
	const struct block_key parsed = {.kind = BLOCK_KEY_DELTA,
					 .segment = uuid,
					 .position = number * BLOCK,
					 .from = from,
					 .to = to};
	return block_key_format(&parsed, key);
}

static void put_block(uint64_t number, size_t size, uint64_t first_frame)
{
	char key[BLOCK_KEY_MAX + 1];
	ck_assert_int_eq(block_store_put(memory, block_key(number, key), bytes + number * BLOCK,
					 size, first_frame, nullptr),
			 0);
}

static void put_delta(uint64_t number, uint64_t from, uint64_t to, uint64_t first_frame)
{
	char key[BLOCK_KEY_MAX + 1];
	ck_assert_int_eq(block_store_put(memory, delta_key(number, from, to, key),
					 bytes + number * BLOCK + from, (size_t)(to - from),
					 first_frame, nullptr),
			 0);
}

static void delete_key(const char *key)
{
	ck_assert_int_eq(block_store_delete(memory, key, nullptr), 0);
}

/* The segment's length as given to the reader; UINT64_MAX: unknown. */
static uint64_t known_length;

static uint64_t length_known(void *, const struct uuid *segment)
{
	ck_assert(uuid_equal(segment, &uuid));
	return known_length;
}

static void open_reader(uint64_t cache_blocks)
{
	struct reterr err = {};
	const struct block_cache_options options = {
		.dir = dir,
		.server = "1",
		.size_max = cache_blocks * (BLOCK + 4096),
		.block_size = BLOCK,
		.transfers = transfers,
	};
	const struct cloud_reader_options reader_options = {.block_size = BLOCK,
							    .length = length_known};
	int r = block_cache_open(&options, store, &err, &cache);
	ck_assert_msg(r == 0, "%s", err.text);
	ck_assert_int_eq(cloud_reader_new(cache, store, &reader_options, &reader), 0);
}

static void close_reader(void)
{
	cloud_reader_free(reader);
	block_cache_close(cache);
}

static void setup(void)
{
	const struct faulty_options none = {.seed = 1};
	temp_dir_make(dir);
	transfers = 8;
	known_length = UINT64_MAX;
	ck_assert_int_eq(uuid_parse("01234567-89ab-cdef-0123-456789abcdef", &uuid), 0);
	uint64_t x = 1;
	for (size_t i = 0; i < sizeof(bytes); i += 8) {
		x = x * UINT64_C(6364136223846793005) + 1442695040888963407U;
		memcpy(bytes + i, &x, 8);
	}
	ck_assert_int_eq(block_store_memory_new(64 << 20, &memory), 0);
	ck_assert_int_eq(faulty_store_new(memory, &none, &faulty), 0);
	ck_assert_int_eq(block_store_counting_new(faulty, &store), 0);
	ck_assert_int_eq(block_store_verifying_new(store, &store), 0);
	open_reader(400);
}

static void teardown(void)
{
	close_reader();
	block_store_free(store);
	block_store_free(memory);
	temp_dir_remove(dir);
}

static uint64_t requests(enum block_request kind)
{
	struct block_store_status status;
	block_store_status(store, &status);
	return status.requests[kind];
}

/* Reads, and compares what came; returns how much. */
static size_t check_read(uint64_t offset, size_t size)
{
	uint8_t *data = malloc(size);
	size_t got;
	struct reterr err = {};
	int r = reader->ops->read(reader, &uuid, data, size, offset, &got, &err);
	ck_assert_msg(r == 0, "at %llu: %s", (unsigned long long)offset, err.text);
	ck_assert_uint_gt(got, 0);
	ck_assert_mem_eq(data, bytes + offset, got);
	free(data);
	return got;
}

static struct reterr last;

static int read_fails(uint64_t offset)
{
	char data[16];
	size_t got = 77;
	last = (struct reterr){};
	int r = reader->ops->read(reader, &uuid, data, sizeof(data), offset, &got, &last);
	ck_assert_int_lt(r, 0);
	ck_assert_int_eq(last.code, r);
	ck_assert_uint_eq(got, 77);
	return r;
}

/* ---- Blocks ---- */

START_TEST(blocks_are_the_segment)
{
	for (unsigned i = 0; i < 5; i++)
		put_block(i, i < 4 ? BLOCK : 1000, BLOCK_NO_FRAME);
	const uint64_t length = 4 * BLOCK + 1000;
	ck_assert_uint_eq(check_read(0, SEGMENT_MAX), length);
	for (uint64_t at = 0; at < length; at += 12345) {
		size_t want = at + 70000 < length ? 70000 : (size_t)(length - at);
		ck_assert_uint_eq(check_read(at, 70000), want);
	}
	ck_assert_int_eq(read_fails(length), -ENOENT);
	ck_assert_ptr_nonnull(strstr(last.text, "00000000000000262144 ends at byte 1000"));
}
END_TEST

START_TEST(a_missing_block_is_damage)
{
	char key[BLOCK_KEY_MAX + 1];
	put_block(0, BLOCK, 0);
	put_block(2, BLOCK, 0);
	ck_assert_int_eq(read_fails(BLOCK + 5), -ENOENT);
	ck_assert_ptr_nonnull(strstr(last.text, block_key(1, key)));
	ck_assert_ptr_nonnull(strstr(last.text, "missing data"));
	/* What is before it is read; the hole is never zeros. */
	ck_assert_uint_eq(check_read(BLOCK - 10, 100), 10);
	ck_assert_uint_eq(check_read(2 * BLOCK, 100), 100);
	ck_assert_int_eq(read_fails(UINT64_MAX), -ENOENT);
	ck_assert_int_eq(read_fails(UINT64_C(1) << 62), -ENOENT);
	ck_assert_int_eq(read_fails((UINT64_C(1) << 62) - 16), -ENOENT);
}
END_TEST

START_TEST(a_block_that_is_too_large)
{
	char key[BLOCK_KEY_MAX + 1];
	ck_assert_int_eq(block_store_put(memory, block_key(0, key), bytes, BLOCK + 1, 0, nullptr),
			 0);
	ck_assert_int_eq(read_fails(0), -EBADMSG);
	ck_assert_ptr_nonnull(strstr(last.text, key));
}
END_TEST

START_TEST(errors_say_what_to_do)
{
	static const struct {
		int from, to;
	} cases[] = {{-EACCES, -EACCES}, {-ETIMEDOUT, -ETIMEDOUT}, {-EAGAIN, -ETIMEDOUT},
		     {-EIO, -EIO},       {-EBADMSG, -EBADMSG},     {-ENOMEM, -ENOMEM}};
	put_block(0, BLOCK, 0);
	for (size_t i = 0; i < ARRAY_SIZE(cases); i++) {
		uint64_t frame;
		char data[4];
		size_t got;
		struct reterr err = {};
		faulty_store_set_down(faulty, cases[i].from);
		int r = reader->ops->read(reader, &uuid, data, 4, 0, &got, &err);
		ck_assert_int_eq(r, cases[i].to);
		ck_assert_str_eq(err.text, "simulated: the remote is unreachable");
		r = reader->ops->frame_before(reader, &uuid, 5, &frame, &err);
		ck_assert_int_eq(r, cases[i].to);
	}
	faulty_store_set_down(faulty, 0);
	ck_assert_uint_eq(check_read(0, BLOCK), BLOCK);
}
END_TEST

/* ---- Deltas ---- */

START_TEST(deltas_stand_in_for_a_block)
{
	put_block(0, BLOCK, 0);
	put_delta(1, 0, 100, 0);
	put_delta(1, 100, 5000, BLOCK_NO_FRAME);
	put_delta(1, 5000, 5001, BLOCK_NO_FRAME);
	put_delta(1, 5001, 60000, BLOCK_NO_FRAME);
	const uint64_t length = BLOCK + 60000;
	ck_assert_uint_eq(check_read(0, SEGMENT_MAX), length);
	for (uint64_t at = BLOCK - 50; at < length; at += 333) {
		size_t want = at + 7000 < length ? 7000 : (size_t)(length - at);
		ck_assert_uint_eq(check_read(at, 7000), want);
	}
	ck_assert_int_eq(read_fails(length), -ENOENT);
}
END_TEST

START_TEST(a_gap_between_deltas_is_missing_data)
{
	put_delta(0, 0, 100, 0);
	put_delta(0, 101, 200, 0);
	ck_assert_uint_eq(check_read(0, 1000), 100);
	ck_assert_int_eq(read_fails(100), -ENOENT);
	ck_assert_ptr_nonnull(strstr(last.text, "contain byte 100"));
	ck_assert_uint_eq(check_read(101, 1000), 99);
}
END_TEST

START_TEST(overlapping_deltas_must_be_equal)
{
	put_delta(0, 0, 100, 0);
	put_delta(0, 0, 300, 0);
	put_delta(0, 50, 120, 0);
	put_delta(0, 250, 400, 0);
	put_delta(0, 260, 300, 0);
	for (uint64_t at = 0; at < 400; at++)
		ck_assert_uint_eq(check_read(at, 1000), 400 - at);

	/* A delta that disagrees in a byte that is read. */
	char key[BLOCK_KEY_MAX + 1];
	uint8_t other[BLOCK];
	memcpy(other, bytes, sizeof(other));
	other[299] ^= 1;
	ck_assert_int_eq(
		block_store_put(memory, delta_key(0, 240, 350, key), other + 240, 110, 0, nullptr),
		0);
	close_reader();
	temp_dir_remove(dir); /* otherwise the cache would serve the read */
	temp_dir_make(dir);
	open_reader(400);
	char data[400];
	size_t got;
	struct reterr err = {};
	ck_assert_int_eq(reader->ops->read(reader, &uuid, data, 400, 0, &got, &err), -EBADMSG);
	ck_assert_ptr_nonnull(strstr(err.text, "overlapping delta"));
	ck_assert_uint_eq(check_read(0, 299), 299);
	ck_assert_uint_eq(check_read(300, 10), 10);
}
END_TEST

/* If nothing is ever deleted, deltas that a later delta supersedes cost no request. */
START_TEST(many_deltas_that_another_one_contains)
{
	constexpr int COUNT = 4100;
	for (uint64_t i = 0; i < COUNT; i++)
		put_delta(0, i, i + 1, BLOCK_NO_FRAME);
	put_delta(0, 0, COUNT, BLOCK_NO_FRAME);
	put_delta(0, COUNT, COUNT + 10, BLOCK_NO_FRAME);
	ck_assert_uint_eq(check_read(0, COUNT + 10), COUNT + 10);
	ck_assert_uint_lt(requests(BLOCK_REQUEST_GET), 20);
}
END_TEST

START_TEST(a_delta_of_another_size)
{
	char key[BLOCK_KEY_MAX + 1];
	ck_assert_int_eq(block_store_put(memory, delta_key(0, 0, 100, key), bytes, 99, 0, nullptr),
			 0);
	ck_assert_int_eq(read_fails(0), -EBADMSG);
	ck_assert_ptr_nonnull(strstr(last.text, key));
	delete_key(key);
	ck_assert_int_eq(block_store_put(memory, delta_key(0, BLOCK - 1, BLOCK + 1, key), bytes, 2,
					 0, nullptr),
			 0);
	ck_assert_int_eq(read_fails(0), -EBADMSG);
}
END_TEST

/* The uploader puts the block, then deletes the deltas: a reader never stumbles. */
START_TEST(a_tail_becomes_a_block)
{
	char key[BLOCK_KEY_MAX + 1];
	put_delta(0, 0, 100, 0);
	put_delta(0, 100, 200, 0);
	ck_assert_uint_eq(check_read(0, 50), 50);
	put_block(0, BLOCK, 0);
	delete_key(delta_key(0, 0, 100, key));
	delete_key(delta_key(0, 100, 200, key));
	ck_assert_uint_eq(check_read(100, 50), 50);
	ck_assert_uint_eq(check_read(0, SEGMENT_MAX), BLOCK);
}
END_TEST

/*
 * Finishes the block between the reader's GET and its listing, so that some deltas are already
 * deleted.
 */
static unsigned looks;

static void finish_block(void *, enum block_request kind, const char *key, bool before)
{
	char own[BLOCK_KEY_MAX + 1];
	if (before || kind != BLOCK_REQUEST_GET || strcmp(key, block_key(0, own)) != 0 || looks++)
		return;
	put_block(0, BLOCK, 0);
	delete_key(delta_key(0, 100, 200, own));
}

START_TEST(a_tail_becomes_a_block_during_a_read)
{
	const struct faulty_options options = {.seed = 1, .step = finish_block};
	put_delta(0, 0, 100, 0);
	put_delta(0, 100, 200, 0);
	faulty_store_set(faulty, &options);
	ck_assert_uint_eq(check_read(0, 200), 200);
	ck_assert_uint_eq(looks, 2);
}
END_TEST

START_TEST(a_tail_grows)
{
	put_delta(0, 0, 100, 0);
	ck_assert_uint_eq(check_read(0, 1000), 100);
	put_delta(0, 100, 200, 0);
	ck_assert_uint_eq(check_read(0, 1000), 200);
	ck_assert_uint_eq(check_read(150, 1000), 50);
	put_delta(0, 200, 300, 0);
	ck_assert_uint_eq(check_read(250, 1000), 50);
}
END_TEST

START_TEST(a_permanently_missing_delta)
{
	char key[BLOCK_KEY_MAX + 1];
	put_delta(0, 0, 100, 0);
	put_delta(0, 100, 200, 0);
	ck_assert_uint_eq(check_read(0, 50), 50); /* now the list is remembered */
	delete_key(delta_key(0, 100, 200, key));
	close_reader();
	open_reader(400);
	ck_assert_int_eq(read_fails(150), -ENOENT);
	ck_assert_uint_eq(check_read(0, 200), 100);
}
END_TEST

START_TEST(a_tail_is_not_requested_repeatedly)
{
	for (unsigned i = 0; i < 1000; i++)
		put_delta(0, i * 10, i * 10 + 10, 0);
	for (uint64_t at = 0; at < 9990; at += 10)
		ck_assert_uint_eq(check_read(at, 10), 10);
	ck_assert_uint_le(requests(BLOCK_REQUEST_LIST), 1);
	ck_assert_uint_le(requests(BLOCK_REQUEST_GET), 1001);
}
END_TEST

/* ---- Frames ---- */

static uint64_t frame_before(uint64_t offset)
{
	uint64_t frame = 12345678;
	struct reterr err = {};
	int r = reader->ops->frame_before(reader, &uuid, offset, &frame, &err);
	ck_assert_msg(r == 0, "%s", err.text);
	return frame;
}

static uint64_t all_requests(void)
{
	uint64_t all = 0;
	for (int kind = 0; kind < BLOCK_REQUESTS; kind++)
		all += requests((enum block_request)kind);
	return all;
}

/* Cached deltas are valid whatever the remote holds now, so no request is sent. */
START_TEST(a_tail_in_the_cache_costs_no_request)
{
	const uint64_t length = BLOCK + 60000;
	uint64_t frame = 0;
	put_block(0, BLOCK, 0);
	put_delta(1, 0, 100, 30);
	put_delta(1, 50, 5000, BLOCK_NO_FRAME);
	put_delta(1, 5000, 60000, 7);
	known_length = length;
	ck_assert_uint_eq(check_read(0, SEGMENT_MAX), length);
	for (unsigned i = 0; i < 2; i++) {
		close_reader();
		open_reader(400);
		faulty_store_set_down(faulty, -ETIMEDOUT);
		uint64_t before = all_requests();
		ck_assert_uint_eq(check_read(0, length), length);
		for (uint64_t at = 0; at < length; at += 777)
			ck_assert_uint_gt(check_read(at, length - at < 3000 ? length - at : 3000),
					  0);
		ck_assert_int_eq(
			reader->ops->frame_before(reader, &uuid, BLOCK + 5100, &frame, &last), 0);
		ck_assert_uint_eq(frame, BLOCK + 5007);
		ck_assert_int_eq(
			reader->ops->frame_before(reader, &uuid, BLOCK + 4000, &frame, &last), 0);
		ck_assert_uint_eq(frame, BLOCK + 30);
		ck_assert_uint_eq(all_requests(), before);
		faulty_store_set_down(faulty, 0);
		if (i > 0)
			continue;
		/* The second time they have become a block. */
		char key[BLOCK_KEY_MAX + 1];
		put_block(1, BLOCK, 30);
		delete_key(delta_key(1, 0, 100, key));
		delete_key(delta_key(1, 50, 5000, key));
		delete_key(delta_key(1, 5000, 60000, key));
	}
	/* Bytes beyond the cached deltas are requested. */
	ck_assert_uint_eq(check_read(length - 10, 100), 100);
}
END_TEST

START_TEST(warmed_bytes_cost_no_request_once_their_block_is_complete)
{
	const size_t size = _i ? 200 : 100; /* more than the cached delta has, or not */

	put_delta(0, 0, 100, 0);
	put_delta(0, 100, 200, 0);
	known_length = 200;
	ck_assert_int_eq(cloud_reader_warm(reader, &uuid, 0, 100, nullptr), 0);
	put_block(0, BLOCK, 0);
	known_length = BLOCK;
	if (!_i) { /* forgets the listing of the deltas */
		close_reader();
		open_reader(400);
	}
	ck_assert_int_eq(cloud_reader_warm(reader, &uuid, 0, size, nullptr), 0);
	faulty_store_set_down(faulty, -ETIMEDOUT);
	ck_assert_uint_eq(check_read(0, size), size);
}
END_TEST

/* The cache names them in no order. */
START_TEST(a_long_tail_in_the_cache_costs_no_request)
{
	constexpr int COUNT = 4200;
	for (uint64_t i = 0; i < COUNT; i++)
		put_delta(0, i, i + 1, BLOCK_NO_FRAME);
	known_length = COUNT;
	close_reader();
	open_reader(2 * COUNT);
	ck_assert_uint_eq(check_read(0, COUNT), COUNT);
	close_reader();
	open_reader(2 * COUNT);
	faulty_store_set_down(faulty, -ETIMEDOUT);
	ck_assert_uint_eq(check_read(0, COUNT), COUNT);
	faulty_store_set_down(faulty, 0);
}
END_TEST

START_TEST(a_partly_cached_tail_is_requested)
{
	put_delta(0, 0, 100, 0);
	put_delta(0, 100, 200, 3);
	ck_assert_uint_eq(check_read(0, 100), 100);
	close_reader();
	open_reader(400);
	put_delta(0, 200, 300, 1);
	ck_assert_uint_eq(check_read(0, 300), 300);
}
END_TEST

/* A read returns before its block is in the cache, and until then the cache knows fewer frames. */
static void await_cached(uint64_t blocks)
{
	struct block_cache_status status;
	for (block_cache_status(cache, &status); status.blocks < blocks;
	     block_cache_status(cache, &status))
		poll_pause();
}

START_TEST(frames)
{
	put_block(0, BLOCK, 0);
	put_block(1, BLOCK, 500);
	put_block(2, BLOCK, BLOCK_NO_FRAME);
	put_block(3, BLOCK, BLOCK_NO_FRAME);
	put_block(4, BLOCK, BLOCK - 1);
	put_delta(5, 0, 100, 50);
	put_delta(5, 100, 200, BLOCK_NO_FRAME);
	put_delta(5, 200, 300, 0);
	for (unsigned round = 0; round < 2; round++) {
		ck_assert_uint_eq(frame_before(0), 0);
		ck_assert_uint_eq(frame_before(BLOCK), 0);
		ck_assert_uint_eq(frame_before(BLOCK + 499), 0);
		ck_assert_uint_eq(frame_before(BLOCK + 500), BLOCK + 500);
		ck_assert_uint_eq(frame_before(2 * BLOCK), BLOCK + 500);
		ck_assert_uint_eq(frame_before(4 * BLOCK), BLOCK + 500);
		ck_assert_uint_eq(frame_before(5 * BLOCK - 1), 5 * BLOCK - 1);
		ck_assert_uint_eq(frame_before(5 * BLOCK + 49), 5 * BLOCK - 1);
		ck_assert_uint_eq(frame_before(5 * BLOCK + 50), 5 * BLOCK + 50);
		ck_assert_uint_eq(frame_before(5 * BLOCK + 199), 5 * BLOCK + 50);
		ck_assert_uint_eq(frame_before(5 * BLOCK + 200), 5 * BLOCK + 200);
		/* The second round is served from the cache, without any request. */
		if (round == 0) {
			ck_assert_uint_eq(requests(BLOCK_REQUEST_GET), 0);
			ck_assert_uint_eq(check_read(0, SEGMENT_MAX), 5 * BLOCK + 300);
			await_cached(8);
		}
	}
	uint64_t frame;
	struct reterr err = {};
	ck_assert_int_eq(reader->ops->frame_before(reader, &uuid, 6 * BLOCK, &frame, &err),
			 -ENOENT);
	ck_assert_uint_eq(frame_before(5 * BLOCK + 299), 5 * BLOCK + 200);
}
END_TEST

/*
 * Such a remote reads an object to compute its hash: one request is enough to learn that it has no
 * frame metadata.
 */
START_TEST(frames_that_a_remote_has_lost)
{
	const struct faulty_options forgets = {.seed = 1, .forget = 1000};
	put_block(0, BLOCK, 7);
	for (unsigned i = 1; i < 8; i++)
		put_block(i, BLOCK, 500);
	put_delta(8, 0, 100, 0);
	put_delta(8, 100, 200, 0);
	faulty_store_set(faulty, &forgets);
	ck_assert_uint_eq(frame_before(8 * BLOCK - 1), 0);
	ck_assert_uint_eq(requests(BLOCK_REQUEST_HEAD), 1);
	ck_assert_uint_eq(frame_before(8 * BLOCK + 150), 0);
	ck_assert_uint_eq(requests(BLOCK_REQUEST_HEAD), 3); /* there is no block, but a delta */
}
END_TEST

/* ---- Ahead ---- */

static void put_segment(void)
{
	for (unsigned i = 0; i < 40; i++)
		put_block(i, BLOCK, 0);
}

static struct block_cache_status cache_status(void)
{
	struct block_cache_status status;
	block_cache_status(cache, &status);
	return status;
}

/*
 * Reads the segment sequentially. Halfway it waits for read-ahead, which might otherwise lose the
 * race.
 */
static void read_in_order(void)
{
	for (uint64_t at = 0; at < SEGMENT_MAX; at += 4096) {
		while (at == SEGMENT_MAX / 2 && cache_status().read_ahead == 0)
			poll_pause();
		ck_assert_uint_eq(check_read(at, 4096), 4096);
	}
}

START_TEST(sequential_reads_trigger_readahead)
{
	put_segment();
	read_in_order();
	/* Nothing twice. */
	ck_assert_uint_ge(cache_status().read_ahead + cache_status().misses, 40);
	ck_assert_uint_le(requests(BLOCK_REQUEST_GET), 40 + 8);
}
END_TEST

START_TEST(only_a_long_stream_reads_further_ahead)
{
	static const struct {
		uint64_t read, ahead;
	} steps[] = {{20, 8}, {28, 9}, {40, 11}};
	uint64_t block = 0;

	close_reader();
	transfers = 11;
	open_reader(400);
	put_segment();
	for (size_t i = 0; i < ARRAY_SIZE(steps); i++) {
		for (; block < steps[i].read; block++)
			ck_assert_uint_eq(check_read(block * BLOCK, BLOCK), BLOCK);
		while (requests(BLOCK_REQUEST_GET) < block + steps[i].ahead)
			poll_pause();
		wait_until_others_block();
		ck_assert_uint_eq(requests(BLOCK_REQUEST_GET), block + steps[i].ahead);
	}
}
END_TEST

START_TEST(a_long_stream_keeps_its_window_in_the_next_segment)
{
	known_length = SEGMENT_MAX;
	put_segment();
	read_in_order();
	uuid.bytes[0]++;
	put_segment();
	ck_assert_uint_eq(check_read(0, BLOCK), BLOCK);
	while (requests(BLOCK_REQUEST_GET) < 40 + 1 + 8)
		poll_pause();
	wait_until_others_block();
	ck_assert_uint_eq(requests(BLOCK_REQUEST_GET), 40 + 1 + 8);
}
END_TEST

START_TEST(nothing_is_requested_past_a_known_end)
{
	known_length = SEGMENT_MAX;
	put_segment();
	read_in_order();
	ck_assert_uint_eq(requests(BLOCK_REQUEST_GET), SEGMENT_MAX / BLOCK);
}
END_TEST

START_TEST(random_reads_trigger_no_readahead)
{
	put_segment();
	uint64_t random = 3;
	for (unsigned i = 0; i < 200; i++) {
		random = random * UINT64_C(6364136223846793005) + 1442695040888963407U;
		uint64_t block = (random >> 33) % 40;
		(void)check_read(block * BLOCK + (random >> 20) % (BLOCK - 100), 100);
	}
	ck_assert_uint_le(requests(BLOCK_REQUEST_GET), 40);
	ck_assert_uint_le(cache_status().read_ahead, 2);
}
END_TEST

constexpr int THREADS = 4;

/*
 * The remote may fail twice in a row, once more than the layer below retries. The read then fails
 * and is repeated here. It must never return wrong bytes.
 */
static size_t read_stubbornly(uint64_t offset, uint8_t *data, size_t size)
{
	struct reterr err = {};
	size_t got = 0;
	int r = -EAGAIN;
	for (unsigned i = 0; i < 20 && (r == -EAGAIN || r == -EBADMSG); i++)
		r = reader->ops->read(reader, &uuid, data, size, offset, &got, &err);
	ck_assert_msg(r == 0, "at %llu: %s", (unsigned long long)offset, err.text);
	ck_assert_uint_gt(got, 0);
	ck_assert_mem_eq(data, bytes + offset, got);
	return got;
}

static void *read_all(void *arg)
{
	size_t step = 1000 + (uintptr_t)arg * 7777;
	uint8_t *data = malloc(step);
	for (uint64_t at = 0; at < SEGMENT_MAX;)
		at += read_stubbornly(at, data, step);
	free(data);
	return nullptr;
}

/* A cache much smaller than the segment, a remote that fails, many readers. */
START_TEST(many_readers)
{
	pthread_t threads[THREADS];
	const struct faulty_options shaky = {.seed = 5, .corrupt = 20, .cut = 20};
	put_segment();
	close_reader();
	open_reader((uint64_t)_i);
	faulty_store_set(faulty, &shaky);
	for (size_t i = 0; i < THREADS; i++)
		ck_assert_int_eq(pthread_create(&threads[i], nullptr, read_all, (void *)i), 0);
	for (size_t i = 0; i < THREADS; i++)
		ck_assert_int_eq(pthread_join(threads[i], nullptr), 0);
}
END_TEST

/* A reader follows an uploader that is replacing deltas with blocks. */
static _Atomic uint64_t uploaded;

static void *upload(void *)
{
	for (uint64_t block = 0; block < 20; block++) {
		char key[BLOCK_KEY_MAX + 1];
		const uint64_t step = BLOCK / 8;
		for (uint64_t at = 0; at < BLOCK; at += step) {
			put_delta(block, at, at + step, 0);
			atomic_store(&uploaded, block * BLOCK + at + step);
			let_time_pass_us(300, "the pace of the uploads");
		}
		put_block(block, BLOCK, 0);
		for (uint64_t at = 0; at < BLOCK; at += step)
			delete_key(delta_key(block, at, at + step, key));
	}
	return nullptr;
}

START_TEST(a_reader_and_an_uploader)
{
	pthread_t thread;
	ck_assert_int_eq(pthread_create(&thread, nullptr, upload, nullptr), 0);
	uint64_t at = 0;
	while (at < 20 * BLOCK) {
		uint64_t length = atomic_load(&uploaded);
		if (at == length)
			let_time_pass_us(100, "the reader outpaces the uploads");
		else
			at += check_read(at, (size_t)(length - at));
	}
	ck_assert_int_eq(pthread_join(thread, nullptr), 0);
	ck_assert_uint_eq(check_read(0, 20 * BLOCK), 20 * BLOCK);
}
END_TEST

/* ---- Stop, memory ---- */

static void *stop_soon(void *)
{
	wait_until_others_block();
	reader->ops->stop(reader);
	block_store_stop(store);
	return nullptr;
}

START_TEST(stop_ends_a_read)
{
	pthread_t thread;
	const struct faulty_options hangs = {.seed = 1, .hang = 1000};
	put_segment();
	faulty_store_set(faulty, &hangs);
	ck_assert_int_eq(pthread_create(&thread, nullptr, stop_soon, nullptr), 0);
	ck_assert_int_eq(read_fails(0), -ECANCELED);
	ck_assert_int_eq(pthread_join(thread, nullptr), 0);
	ck_assert_int_eq(read_fails(0), -ECANCELED);
	uint64_t frame;
	ck_assert_int_eq(reader->ops->frame_before(reader, &uuid, 0, &frame, nullptr), -ECANCELED);
}
END_TEST

START_TEST(without_memory)
{
	if (!fault_alloc_available())
		return;
	put_delta(0, 0, 200, 0);
	put_delta(0, 100, 300, 0);
	struct remote_reader *own;
	const struct cloud_reader_options options = {.block_size = BLOCK};
	bool missing = true;
	for (uint64_t n = 1; missing; n++) {
		char data[300];
		size_t got = 0;
		int r_read = 0;
		fault_alloc_fail(n);
		int r = cloud_reader_new(cache, store, &options, &own);
		if (r == 0)
			r_read = own->ops->read(own, &uuid, data, 300, 0, &got, nullptr);
		missing = fault_alloc_stop();
		ck_assert(r == 0 || r == -ENOMEM);
		ck_assert(r_read == 0 || r_read == -ENOMEM);
		ck_assert(missing || got == 300);
		if (r == 0)
			cloud_reader_free(own);
	}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("cloud_reader");
	TCase *tcase = tcase_create("cloud_reader");
	tcase_set_timeout(tcase, 30);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, blocks_are_the_segment);
	tcase_add_test(tcase, a_missing_block_is_damage);
	tcase_add_test(tcase, a_block_that_is_too_large);
	tcase_add_test(tcase, errors_say_what_to_do);
	tcase_add_test(tcase, deltas_stand_in_for_a_block);
	tcase_add_test(tcase, a_gap_between_deltas_is_missing_data);
	tcase_add_test(tcase, overlapping_deltas_must_be_equal);
	tcase_add_test(tcase, many_deltas_that_another_one_contains);
	tcase_add_test(tcase, a_delta_of_another_size);
	tcase_add_test(tcase, a_tail_becomes_a_block);
	tcase_add_test(tcase, a_tail_becomes_a_block_during_a_read);
	tcase_add_test(tcase, a_tail_grows);
	tcase_add_test(tcase, a_permanently_missing_delta);
	tcase_add_test(tcase, a_tail_is_not_requested_repeatedly);
	tcase_add_test(tcase, a_tail_in_the_cache_costs_no_request);
	tcase_add_test(tcase, a_long_tail_in_the_cache_costs_no_request);
	tcase_add_loop_test(tcase, warmed_bytes_cost_no_request_once_their_block_is_complete, 0, 2);
	tcase_add_test(tcase, a_partly_cached_tail_is_requested);
	tcase_add_test(tcase, frames);
	tcase_add_test(tcase, frames_that_a_remote_has_lost);
	tcase_add_test(tcase, sequential_reads_trigger_readahead);
	tcase_add_test(tcase, nothing_is_requested_past_a_known_end);
	tcase_add_test(tcase, only_a_long_stream_reads_further_ahead);
	tcase_add_test(tcase, a_long_stream_keeps_its_window_in_the_next_segment);
	tcase_add_test(tcase, random_reads_trigger_no_readahead);
	tcase_add_loop_test(tcase, many_readers, 1, 3);
	tcase_add_loop_test(tcase, many_readers, 30, 32);
	tcase_add_test(tcase, a_reader_and_an_uploader);
	tcase_add_test(tcase, stop_ends_a_read);
	tcase_add_test(tcase, without_memory);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed_count = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed_count ? EXIT_FAILURE : EXIT_SUCCESS;
}
