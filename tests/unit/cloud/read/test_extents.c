/* What announced extents cost in requests and bytes, and the limit on the download's bandwidth. */
#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "cloud/backend/block_wrapper.h"
#include "cloud/backend/chunk_sums.h"
#include "cloud/backend/limiting.h"
#include "cloud/read/block_cache.h"
#include "cloud/read/block_cache_ranges.h"
#include "cloud/read/reader.h"
#include "tests/lib/temp_dir.h"
#include "tests/lib/wait.h"

constexpr int CHUNK = 256 << 10;
constexpr int CHUNKS = 8;
constexpr int BLOCK = CHUNKS * CHUNK;
constexpr int BLOCKS = 6;
constexpr int SMALL = REMOTE_EXTENT_SMALL;
constexpr int FOLLOWS = REMOTE_EXTENT_FOLLOWS;
constexpr int AHEAD = REMOTE_EXTENT_AHEAD;

static char dir[TEMP_DIR_SIZE];
static struct block_store *store;
static struct block_cache *cache;
static struct remote_reader *reader;
static uint8_t bytes[BLOCK + BLOCKS]; /* block N begins at byte N */
static const struct uuid segment = {{1}};

/* A bucket that computes its blocks, and can corrupt one chunk of each. */
static int corrupt_chunk;
static struct chunk_sums sums[BLOCKS];

static int serve(struct block_wrapper *, struct block_call *call, struct reterr *err)
{
	struct block_key key;

	if (block_key_parse(call->key, &key) < 0 || key.position / BLOCK >= BLOCKS)
		return reterr_set(err, -ENOENT, "no such block");
	const uint64_t bad = (uint64_t)corrupt_chunk * CHUNK - call->offset;
	memcpy(call->target, bytes + key.position / BLOCK + call->offset, call->size);
	if (call->method == BLOCK_GET) {
		*call->ret_head = (struct block_head){
			.size = BLOCK, .hash = hash_of(call->target, BLOCK), .recorded = true};
		return bad < BLOCK ? reterr_set(err, -EBADMSG, "corrupt") : 0;
	}
	if (bad < call->size)
		((uint8_t *)call->target)[bad] ^= 1;
	*call->ret_size = call->size;
	*call->ret_sums = sums[key.position / BLOCK];
	return 0;
}

static uint64_t length_of(void *, const struct uuid *)
{
	return (uint64_t)BLOCKS * BLOCK;
}

static const struct cloud_reader_options reading = {
	.block_size = BLOCK, .chunks = true, .length = length_of};

static void make_blocks(void)
{
	for (uint32_t i = 0; i < sizeof(bytes); i++)
		bytes[i] = (uint8_t)(i * 2654435761U >> 24);
	for (size_t i = 0; i < BLOCKS; i++)
		ck_assert(chunk_sums_of(bytes + i, BLOCK, &sums[i]));
}

static void setup(void)
{
	static const struct block_wrapper_ops ops = {.around = serve};
	const struct block_cache_options options = {
		.dir = dir, .server = "1", .block_size = BLOCK, .transfers = 8};

	corrupt_chunk = CHUNKS;
	temp_dir_make(dir);
	ck_assert_int_eq(block_store_memory_new(BLOCK, &store), 0);
	store = block_wrapper_new(sizeof(struct block_wrapper), &ops, store);
	ck_assert_int_eq(block_store_counting_new(store, &store), 0);
	ck_assert_int_eq(limiting_new(store, 0, &store), 0);
	ck_assert_int_eq(block_cache_open(&options, store, nullptr, &cache), 0);
	ck_assert_int_eq(cloud_reader_new(cache, store, &reading, &reader), 0);
}

static void teardown(void)
{
	block_store_stop(store);
	cloud_reader_free(reader);
	block_cache_close(cache);
	block_store_free(store);
	temp_dir_remove(dir);
}

static unsigned count_fetches(unsigned states)
{
	unsigned count = 0;

	mutex_lock(&cache->lock);
	for (const struct fetch *fetch = cache->fetches; fetch; fetch = fetch->next)
		count += states >> fetch->state & 1;
	mutex_unlock(&cache->lock);
	return count;
}

/* In chunks of the segment. */
struct file {
	uint64_t first, count;
	unsigned flags;
};

static void announce(struct file file)
{
	const struct remote_extent extent = {.segment = segment,
					     .from = file.first * CHUNK + 1,
					     .to = (file.first + file.count) * CHUNK - 1,
					     .neighbours_end = (uint64_t)(BLOCKS - 1) * BLOCK,
					     .flags = file.flags};

	reader->ops->optional.prefetch(reader, &extent);
}

static int read_chunk(uint64_t number)
{
	static uint8_t data[CHUNK];
	size_t got = 0;

	const int r = reader->ops->optional.read_exact(reader, &segment, false, data, CHUNK,
						       number * CHUNK, &got, nullptr);
	ck_assert(r < 0 ||
		  (got == CHUNK &&
		   memcmp(data, bytes + number / CHUNKS + number % CHUNKS * CHUNK, CHUNK) == 0));
	return r;
}

static void check_cost(const char *what, uint64_t gets, uint64_t chunks)
{
	struct block_store_status status;

	while (count_fetches(~(1U << FETCH_DONE)) != 0)
		poll_pause();
	block_store_status(store, &status);
	ck_assert_msg(status.requests[BLOCK_REQUEST_GET] == gets &&
			      status.bytes_received == chunks * CHUNK,
		      "%s: %d GETs of %d chunks", what, (int)status.requests[BLOCK_REQUEST_GET],
		      (int)(status.bytes_received / CHUNK));
}

static const struct {
	const char *what;
	uint64_t gets, chunks;
	struct file files[5];
} costs[] = {
	{"an extent, twice", 1, 3, {{2, 3, 0}, {2, 3, 0}}},
	{"an extent in three blocks", 3, 12, {{6, 12, AHEAD}}},
	{"the runs around a cached chunk", 3, 5, {{3, 1, 0}, {1, 5, 0}}},
	{"large files have no neighbours", 4, 4, {{0, 1, 0}, {2, 1, 0}, {4, 1, 0}, {6, 1, 0}}},
	{"three small files", 3, 3, {{0, 1, SMALL}, {1, 1, SMALL}, {2, 1, SMALL}}},
	{"a fourth", 5, 8, {{0, 1, SMALL}, {1, 1, SMALL}, {2, 1, SMALL}, {3, 1, SMALL}}},
	{"a file in order fetches the next block", 3, 12, {{4, 2, FOLLOWS}}},
	{"... but not if it is cached", 1, 2, {{4, 2, 0}, {4, 2, FOLLOWS}}},
	{"unused guesses end", 4, 17, {{0, 1, FOLLOWS}, {24, 1, FOLLOWS}}},
	{"used ones go on, up to local data", 6, 40, {{0, 1, FOLLOWS}, {1, 15, 0}, {16, 16, 0}}},
};

START_TEST(extents_cost_their_missing_runs)
{
	for (const struct file *file = costs[_i].files; file->count > 0; file++) {
		announce(*file);
		for (uint64_t i = 0; i < file->count; i++)
			ck_assert_int_eq(read_chunk(file->first + i), 0);
	}
	check_cost(costs[_i].what, costs[_i].gets, costs[_i].chunks);
}
END_TEST

START_TEST(a_corrupt_chunk_spares_the_rest_of_its_extent)
{
	corrupt_chunk = 3;
	announce((struct file){1, 5, 0});
	for (uint64_t i = 1; i < 6; i++)
		ck_assert_int_eq(read_chunk(i), i == 3 ? -EBADMSG : 0);
}
END_TEST

START_TEST(warming_fetches_the_missing_runs)
{
	ck_assert_int_eq(read_chunk(11), 0);
	for (int i = 0; i < 2; i++)
		ck_assert_int_eq(cloud_reader_warm(reader, &segment, 9 * CHUNK + 1,
						   UINT64_C(4) * CHUNK, nullptr),
				 0);
	check_cost("warming", 3, 5);
	ck_assert_uint_eq(block_cache_held(cache, &segment, 0, UINT64_C(2) * BLOCK),
			  UINT64_C(5) * CHUNK);
}
END_TEST

START_TEST(warming_completes_a_lent_file)
{
	const struct block_cache_options options = {
		.lent = dir, .server = "1", .block_size = BLOCK, .temporary = true};

	ck_assert_int_eq(read_chunk(1), 0);
	cloud_reader_free(reader);
	block_cache_close(cache);
	ck_assert_int_eq(block_cache_open(&options, store, nullptr, &cache), 0);
	ck_assert_int_eq(cloud_reader_new(cache, store, &reading, &reader), 0);
	ck_assert_int_eq(cloud_reader_warm(reader, &segment, 0, UINT64_C(2) * CHUNK, nullptr), 0);
	ck_assert_uint_eq(block_cache_held(cache, &segment, 0, BLOCK), UINT64_C(2) * CHUNK);
}
END_TEST

START_TEST(downloads_keep_to_the_bandwidth)
{
	const uint64_t began_ms = clock_now_ms();

	limiting_set_rate(store, UINT64_C(20) * CHUNK);
	for (uint64_t i = 0; i < 5; i++)
		announce((struct file){2 * i, 1, AHEAD});
	check_cost("five chunks", 5, 5);
	ck_assert_uint_ge(clock_now_ms() - began_ms, 200);
}
END_TEST

static void *read_in_thread(void *result)
{
	*(int *)result = read_chunk(6);
	return nullptr;
}

/* At a byte a second, the pause after the first chunk outlasts the test. */
START_TEST(a_paced_read_ends_with_its_turn_a_new_limit_or_a_stop)
{
	pthread_t thread;
	int result = 1;

	limiting_set_rate(store, 1);
	ck_assert_int_eq(read_chunk(0), 0);
	announce((struct file){2, 1, AHEAD});
	ck_assert_int_eq(pthread_create(&thread, nullptr, read_in_thread, &result), 0);
	while (count_fetches(1U << FETCH_RUNNING) != 2)
		poll_pause();
	wait_until_others_block();
	if (_i == 0)
		limiting_set_rate(store, 2); /* allows one request */
	else
		block_store_stop(store);
	ck_assert_int_eq(pthread_join(thread, nullptr), 0);
	ck_assert_int_eq(result, _i == 0 ? 0 : -ECANCELED);
	ck_assert(_i > 0 || count_fetches(1U << FETCH_RUNNING) == 1);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("cloud_extents");
	TCase *tcase = tcase_create("cloud_extents");
	tcase_set_timeout(tcase, 120);
	tcase_add_unchecked_fixture(tcase, make_blocks, nullptr);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_loop_test(tcase, extents_cost_their_missing_runs, 0, ARRAY_SIZE(costs));
	tcase_add_test(tcase, a_corrupt_chunk_spares_the_rest_of_its_extent);
	tcase_add_test(tcase, warming_fetches_the_missing_runs);
	tcase_add_test(tcase, warming_completes_a_lent_file);
	tcase_add_test(tcase, downloads_keep_to_the_bandwidth);
	tcase_add_loop_test(tcase, a_paced_read_ends_with_its_turn_a_new_limit_or_a_stop, 0, 2);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	const int failed_count = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed_count ? EXIT_FAILURE : EXIT_SUCCESS;
}
