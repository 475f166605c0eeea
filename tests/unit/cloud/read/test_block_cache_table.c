/* Eviction order: a scan must not evict frequently used blocks. */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cloud/read/block_cache_table.h"
#include "tests/lib/fault_alloc.h"

constexpr int BLOCK = 4096;
constexpr int DISK = 2 * BLOCK;
constexpr int ROOM = 40;

static struct cache_table table;
static uint64_t now_ms;
static uint64_t used, hits, misses;

static void setup(void)
{
	ck_assert_int_eq(cache_table_init(&table, ROOM * DISK), 0);
	now_ms = 1000;
	used = hits = misses = 0;
}

static void teardown(void)
{
	cache_table_done(&table);
}

static struct hash id_of(unsigned number)
{
	return hash_of(&number, sizeof(number));
}

static bool has(unsigned number)
{
	struct hash id = id_of(number);
	return cache_table_find(&table, &id) != nullptr;
}

static void reserve_space(void)
{
	while (used + DISK > table.size_max) {
		struct cache_entry *victim = cache_table_victim(&table);
		ck_assert_ptr_nonnull(victim);
		used -= victim->disk;
		cache_table_remove(&table, victim, true);
		free(victim);
	}
}

/* As the cache does: reads SIZE bytes of a block, which comes in if it is not there. */
static void use(unsigned number, uint64_t offset, uint64_t size)
{
	struct hash id = id_of(number);
	struct cache_entry *entry = cache_table_find(&table, &id);
	hits += entry != nullptr;
	misses += entry == nullptr;
	if (!entry) {
		reserve_space();
		entry = cache_entry_new(&id, &(struct block_key){.position = number});
		entry->disk = DISK;
		entry->size = BLOCK;
		cache_table_insert(&table, entry);
		used += DISK;
	}
	cache_table_read(&table, &id, BLOCK, offset, size, now_ms * 1000000);
	ck_assert_uint_eq(cache_table_size(&table), used);
}

/* From its beginning to its end, in pieces. */
static void scan(unsigned number)
{
	for (unsigned i = 0; i < 8; i++)
		use(number, i * BLOCK / 8, BLOCK / 8);
	now_ms += 10;
}

START_TEST(the_oldest_block_is_evicted_first)
{
	for (unsigned i = 0; i < 2 * ROOM; i++)
		scan(i);
	for (unsigned i = 0; i < 2 * ROOM; i++)
		ck_assert(has(i) == (i >= ROOM));
	ck_assert_uint_eq(table.by_id.count, ROOM);
	ck_assert_uint_eq(table.lists[CACHE_MAIN].bytes, 0);
}
END_TEST

START_TEST(a_scan_does_not_evict_hot_blocks)
{
	/* Scans three quarters of the capacity twice, with time in between. */
	for (unsigned round = 0; round < 2; round++) {
		for (unsigned i = 0; i < ROOM * 3 / 4; i++)
			scan(i);
		now_ms += 10000;
	}
	for (unsigned i = 1000; i < 1000 + 100 * ROOM; i++)
		scan(i);
	hits = misses = 0;
	for (unsigned i = 0; i < ROOM * 3 / 4; i++)
		use(i, 0, 1);
	ck_assert_uint_eq(misses, 0);
}
END_TEST

START_TEST(a_block_read_fully_twice_stays_cached)
{
	for (unsigned i = 0; i < 10; i++) {
		scan(i);
		scan(i);
	}
	for (unsigned i = 1000; i < 1000 + 10 * ROOM; i++)
		scan(i);
	for (unsigned i = 0; i < 10; i++)
		ck_assert(has(i));
}
END_TEST

START_TEST(a_quickly_refetched_block_stays_cached)
{
	for (unsigned i = 0; i < ROOM + 5; i++)
		scan(i);
	for (unsigned i = 0; i < 5; i++) {
		ck_assert(!has(i));
		scan(i);
	}
	for (unsigned i = 1000; i < 1000 + 10 * ROOM; i++)
		scan(i);
	for (unsigned i = 0; i < 5; i++)
		ck_assert(has(i));
}
END_TEST

START_TEST(scanned_blocks_do_not_displace_recent_ones)
{
	const struct hash id = id_of(1001);
	for (unsigned i = 0; i < ROOM; i++)
		scan(i);
	ck_assert(!cache_table_admits(&table, false, now_ms * 1000000));
	ck_assert(cache_table_admits(&table, false, (now_ms + 60000) * 1000000));
	for (unsigned reads = 1; reads <= 2; reads++) {
		cache_table_read(&table, &id, BLOCK, 0, BLOCK, 0);
		ck_assert(cache_table_is_reread(&table, &id, BLOCK) == (reads == 2));
	}
}
END_TEST

/* Reads 4 MiB blocks at RATE MiB/s, and adds them if the table agrees or if FORCED. Returns how many. */
static unsigned scan_large(unsigned first, unsigned count, unsigned rate, bool forced)
{
	constexpr int LARGE = 4 << 20;
	unsigned added = 0;

	for (unsigned number = first; number < first + count; number++) {
		const struct hash id = id_of(number);
		const bool fits = cache_table_size(&table) + LARGE <= table.size_max;
		now_ms += 4000 / rate;
		cache_table_read(&table, &id, LARGE, 0, LARGE, now_ms * 1000000);
		if (has(number) || !(forced || cache_table_is_reread(&table, &id, LARGE) ||
				     cache_table_admits(&table, fits, now_ms * 1000000)))
			continue;
		struct cache_entry *entry = fits ? nullptr : cache_table_victim(&table);
		if (entry)
			cache_table_remove(&table, entry, true);
		free(entry);
		entry = cache_entry_new(&id, &(struct block_key){.position = number});
		entry->disk = entry->size = LARGE;
		cache_table_insert(&table, entry);
		added++;
	}
	return added;
}

START_TEST(a_fast_scan_bypasses_a_grown_cache_until_it_is_repeated)
{
	table.size_first = 400 << 20;
	table.size_max = table.reach = (uint64_t)4000 << 20;
	ck_assert_uint_eq(scan_large(0, 1000, _i ? 400 : 20, false), _i ? 100 : 1000);
	ck_assert_uint_eq(scan_large(0, 1000, 400, false), _i ? 900 : 0);
	ck_assert_uint_eq(table.lists[CACHE_MAIN].count, 1000);

	/* Now it is full of hot data. Only read-ahead that memory cannot hold takes a little. */
	ck_assert_uint_eq(scan_large(1000, 1000, 20, false), 0);
	(void)scan_large(2000, 1000, 20, true);
	ck_assert_uint_eq(table.lists[CACHE_MAIN].count, 1000 - 16);
}
END_TEST

/* It returns to each block many times, also after the block's eviction. */
START_TEST(a_slow_shuffled_scan_promotes_nothing)
{
	for (unsigned i = 0; i < 8 * 2 * ROOM; i++) {
		const unsigned piece = i * 77 % (8 * 2 * ROOM);
		use(piece / 8, piece % 8 * BLOCK / 8, BLOCK / 8);
		now_ms += 10000;
		ck_assert_uint_eq(table.lists[CACHE_MAIN].count, 0);
	}
}
END_TEST

START_TEST(a_repeated_scan_is_promoted_only_within_reach)
{
	constexpr int BLOCKS = 10000;

	table.reach = (_i ? 2 * BLOCKS : BLOCKS / 2) * (uint64_t)DISK;
	for (unsigned i = 0; i < BLOCKS + 10; i++)
		use(i % BLOCKS, 0, BLOCK);
	ck_assert_uint_eq(table.lists[CACHE_MAIN].count, _i ? 10 : 0);
}
END_TEST

START_TEST(blocks_in_use_are_not_evicted)
{
	for (unsigned i = 0; i < ROOM; i++)
		scan(i);
	struct hash first = id_of(0), second = id_of(1);
	cache_table_find(&table, &first)->readers = 1;
	cache_table_find(&table, &second)->busy = true;
	for (unsigned i = 1000; i < 1000 + 10 * ROOM; i++)
		scan(i);
	ck_assert(has(0) && has(1));
	struct cache_entry *entry = nullptr;
	size_t count = 0;
	while ((entry = cache_table_next(&table, entry)) != nullptr) {
		entry->readers = 1;
		count++;
	}
	ck_assert_uint_eq(count, table.by_id.count);
	ck_assert_ptr_null(cache_table_victim(&table));
}
END_TEST

/* Half of the reads go to a tenth of the blocks: those must be there nearly always. */
START_TEST(a_hot_set_among_random_reads)
{
	uint64_t random = 1;
	uint64_t hot = 0, hot_hits = 0;
	for (unsigned i = 0; i < 50000; i++) {
		random = random * UINT64_C(6364136223846793005) + 1442695040888963407U;
		unsigned draw = (unsigned)(random >> 40);
		bool is_hot = draw % 2 == 0;
		uint64_t before = hits;
		use(is_hot ? draw / 2 % 30 : 100 + draw / 2 % 10000, 0, 128);
		now_ms += 100;
		if (i > 10000 && is_hot) {
			hot++;
			hot_hits += hits - before;
		}
	}
	ck_assert_uint_gt(hot_hits * 100, hot * 95);
}
END_TEST

START_TEST(no_memory)
{
	struct cache_table none;
	if (!fault_alloc_available())
		return;
	fault_alloc_fail(1);
	int r = cache_table_init(&none, 1 << 20);
	ck_assert(fault_alloc_stop());
	ck_assert_int_lt(r, 0);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("block_cache_table");
	TCase *tcase = tcase_create("block_cache_table");
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, the_oldest_block_is_evicted_first);
	tcase_add_test(tcase, a_scan_does_not_evict_hot_blocks);
	tcase_add_test(tcase, a_block_read_fully_twice_stays_cached);
	tcase_add_test(tcase, a_quickly_refetched_block_stays_cached);
	tcase_add_test(tcase, scanned_blocks_do_not_displace_recent_ones);
	tcase_add_test(tcase, blocks_in_use_are_not_evicted);
	tcase_add_test(tcase, a_hot_set_among_random_reads);
	tcase_add_test(tcase, a_slow_shuffled_scan_promotes_nothing);
	tcase_add_loop_test(tcase, a_repeated_scan_is_promoted_only_within_reach, 0, 2);
	tcase_add_loop_test(tcase, a_fast_scan_bypasses_a_grown_cache_until_it_is_repeated, 0, 2);
	tcase_add_test(tcase, no_memory);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
