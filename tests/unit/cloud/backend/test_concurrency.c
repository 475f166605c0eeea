/* The limit on transfers: on a simulated link, and in the uploader and the cache. All clocks are fake. */
#include <check.h>
#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "cloud/backend/block_key.h"
#include "cloud/backend/concurrency.h"
#include "cloud/cloud.h"
#include "tests/lib/fake_clock.h"
#include "tests/lib/faulty_store.h"
#include "tests/lib/model/source_model.h"
#include "tests/lib/wait.h"

/* ---- A simulated link ---- */

constexpr int MB = 1000000;
constexpr int SIZE = 5 * MB;
constexpr int MIN = 8;
constexpr int MAX = 64;
constexpr int TICK_MS = 10;
constexpr int ROUND_TRIP_MS = 25;

static const struct link {
	unsigned shared_mb, each_mb; /* a second: of all connections, and of one */
	unsigned demand;             /* the most blocks that are ready at once */
	unsigned memory_mb, jitter_ms;
	unsigned usual, highest; /* the expected limits */
} links[] = {
	{9000, 80, MAX, 9000, 0, MAX, MAX}, {9000, 4, MAX, 9000, 0, MAX, MAX},
	{1400, 80, MAX, 9000, 60, 32, MAX}, {160, 10, MAX, 9000, 0, 16, 32},
	{20, 80, MAX, 9000, 0, MIN, 16},    {100, 80, MAX, 9000, 60, MIN, 16},
	{3, 80, MAX, 9000, 0, MIN, MIN}, /* too slow for a trial */
	{20, 80, 3, 9000, 0, MIN, MIN},  /* the upload window holds writers back */
	{9000, 80, 12, 9000, 0, 16, 16},    {9000, 80, MAX, 240, 0, 20, 20},
	{9000, 80, MAX, 0, 0, MIN, MIN},
};

static struct transfer {
	struct concurrency_flight flight;
	uint64_t from_ms, left;
} transfers[MAX];
static struct concurrency c;
static const struct link *link_now;
static unsigned running, highest, seed;
static uint64_t now_ms;

static uint64_t memory_left(void)
{
	const uint64_t all = (uint64_t)link_now->memory_mb * MB;
	const uint64_t held = running > MIN ? (uint64_t)(running - MIN) * SIZE : 0;

	return all > held ? all - held : 0;
}

static void start(unsigned min, unsigned max)
{
	const struct concurrency_options options = {
		.min = min, .max = max, .transfer_size = SIZE, .memory_available = memory_left};

	running = highest = seed = 0;
	now_ms = 0;
	concurrency_init(&c, &options);
}

/* Returns the number of blocks that have ended. */
static unsigned tick(const struct link *link)
{
	unsigned sending = 0, ended = 0;

	while (running < concurrency_limit(&c) && running < link->demand) {
		seed = seed * 1103515245 + 12345;
		transfers[running++] = (struct transfer){
			.flight = concurrency_begin(&c, now_ms),
			.from_ms = now_ms + ROUND_TRIP_MS + (seed >> 16) % (link->jitter_ms + 1),
			.left = SIZE};
	}
	now_ms += TICK_MS;
	for (unsigned i = 0; i < running; i++)
		sending += transfers[i].from_ms < now_ms;
	uint64_t bytes = (uint64_t)link->each_mb * 1000 * TICK_MS;
	if (sending > 0 && sending * link->each_mb > link->shared_mb)
		bytes = (uint64_t)link->shared_mb * 1000 * TICK_MS / sending;
	for (unsigned i = running; i-- > 0;) {
		struct transfer *t = &transfers[i];
		if (t->from_ms < now_ms)
			t->left -= bytes < t->left ? bytes : t->left;
		if (t->left > 0)
			continue;
		running--;
		concurrency_end(&c, &t->flight, CONCURRENCY_BLOCK, now_ms);
		*t = transfers[running];
		ended++;
	}
	return ended;
}

/* Transfers BLOCKS. Returns the limit that held for three quarters of them, or 0. */
static unsigned run(const struct link *link, unsigned blocks)
{
	unsigned at[MAX + 1] = {}, usual = 0;

	link_now = link;
	for (unsigned done = 0; done < blocks;) {
		const unsigned limit = concurrency_limit(&c), ended = tick(link);
		highest = limit > highest ? limit : highest;
		done += ended;
		at[limit] += ended;
		usual = at[limit] > blocks / 4 * 3 ? limit : usual;
	}
	return usual;
}

START_TEST(the_limit_fits_the_link)
{
	start(MIN, MAX);
	ck_assert_uint_eq(run(&links[_i], 4000), links[_i].usual);
	ck_assert_uint_eq(highest, links[_i].highest);
}
END_TEST

START_TEST(the_limit_rises_quickly_and_follows_a_change)
{
	start(MIN, MAX);
	(void)run(&links[0], 100);
	ck_assert_uint_eq(concurrency_limit(&c), MAX);
	(void)run(&links[_i], 1000);
	ck_assert_uint_eq(run(&links[_i], 2000), links[_i].usual);
	(void)run(&links[0], 4000);
	ck_assert_uint_eq(run(&links[0], 2000), MAX);
}
END_TEST

START_TEST(a_fixed_limit_stays)
{
	start(3, 3);
	ck_assert_uint_eq(run(&links[0], 200), 3);
	ck_assert_uint_eq(highest, 3);
}
END_TEST

START_TEST(a_failure_or_a_pause_restarts_the_search)
{
	start(MIN, MAX);
	(void)run(&links[0], 100);
	const struct concurrency_flight failed = concurrency_begin(&c, now_ms);
	concurrency_end(&c, &failed, concurrency_outcome_of(-EAGAIN, true), now_ms);
	ck_assert_uint_eq(concurrency_limit(&c), MIN);
	ck_assert_uint_eq(run(&links[0], 3000), MAX);
	while (running > 0)
		concurrency_end(&c, &transfers[--running].flight, CONCURRENCY_OTHER, now_ms);
	ck_assert_uint_gt(concurrency_limit(&c), MIN);
	(void)concurrency_begin(&c, now_ms + 60000);
	ck_assert_uint_eq(concurrency_limit(&c), MIN);
}
END_TEST

/* ---- The uploader and the cache ---- */

constexpr int BLOCK = 64 << 10;
constexpr int BLOCKS = 40;

static struct block_store *memory, *store;
static struct fake_clock fake;
static atomic_uint requests, answers;

static void hold_block(void *, enum block_request kind, const char *key, bool before)
{
	if (before && (kind == BLOCK_REQUEST_PUT || kind == BLOCK_REQUEST_GET) &&
	    strncmp(key, "wal/", 4) == 0) {
		const unsigned number = requests++;
		while (answers <= number)
			poll_pause();
	}
}

static void setup(void)
{
	const struct faulty_options held = {.seed = 1, .step = hold_block};

	requests = answers = 0;
	fake_clock_init(&fake);
	ck_assert_int_eq(block_store_memory_new(64 << 20, &memory), 0);
	ck_assert_int_eq(faulty_store_new(memory, &held, &store), 0);
}

static void teardown(void)
{
	block_store_free(store);
	block_store_free(memory);
}

static void await_requests(unsigned count)
{
	while (requests < count)
		poll_pause();
	ck_assert_uint_eq(requests, count);
}

/* Expects FIRST concurrent requests and, once those are answered, SECOND. */
static void check_rounds(unsigned first, unsigned second)
{
	await_requests(first);
	fake_clock_advance_ms(&fake, 100);
	answers = first;
	await_requests(first + second);
	answers = UINT_MAX;
}

START_TEST(the_uploader_follows_the_limit)
{
	static struct source_model source;
	const struct uuid segment = source_model_uuid(1);
	const struct uploader_options options = {.block_size = BLOCK,
						 .store = source_model_uuid(9),
						 .host = "here",
						 .clock = &fake.clock};
	struct uploader *uploader;

	source_model_init(&source, 2 * BLOCK);
	source_model_append(&source, source_model_add(&source, &segment, 1, false), BLOCKS * BLOCK);
	ck_assert_int_eq(uploader_start(&source.source, store, &options, nullptr, &uploader), 0);
	while (requests == 0) { /* the planner pauses between its scans */
		fake_clock_advance_ms(&fake, 1);
		poll_pause();
	}
	check_rounds(8, 16);
	uploader_free(uploader);
	source_model_done(&source);
}
END_TEST

START_TEST(the_cache_follows_the_limit)
{
	static const uint8_t data[BLOCK];
	const struct uuid segment = source_model_uuid(1);
	const struct block_cache_options options = {
		.server = "1", .block_size = BLOCK, .temporary = true, .clock = &fake.clock};
	struct block_cache *cache;
	char key[BLOCK_KEY_MAX + 1];

	ck_assert_int_eq(block_cache_open(&options, store, nullptr, &cache), 0);
	for (uint64_t i = 0; i < BLOCKS; i++) {
		(void)block_key_of_block(&segment, i * BLOCK, key);
		ck_assert_int_eq(block_store_put(memory, key, data, BLOCK, 0, nullptr), 0);
		block_cache_want(cache, key);
	}
	check_rounds(10, 18); /* the workers that write to disk fetch too */
	block_cache_close(cache);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("concurrency");
	TCase *tcase = tcase_create("link");
	tcase_set_timeout(tcase, 120);
	tcase_add_loop_test(tcase, the_limit_fits_the_link, 0, (int)ARRAY_SIZE(links));
	tcase_add_loop_test(tcase, the_limit_rises_quickly_and_follows_a_change, 0,
			    (int)ARRAY_SIZE(links));
	tcase_add_test(tcase, a_fixed_limit_stays);
	tcase_add_test(tcase, a_failure_or_a_pause_restarts_the_search);
	suite_add_tcase(suite, tcase);
	tcase = tcase_create("threads");
	tcase_set_timeout(tcase, 60);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, the_uploader_follows_the_limit);
	tcase_add_test(tcase, the_cache_follows_the_limit);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
