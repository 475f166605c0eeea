/* The intrusive hash table: growth, duplicate keys, iteration, and insertion without memory. */
#include <check.h>

#include "base/hash_table.h"
#include "tests/lib/fault_alloc.h"

constexpr int ENTRIES = 600;
constexpr int KEYS = 200;

struct entry {
	unsigned key;
	struct hash_link link;
};

static unsigned count_with(const struct hash_table *table, unsigned key)
{
	unsigned count = 0;
	for (struct hash_link *at = hash_table_find(table, &key, sizeof(key)); at;
	     at = hash_table_find_next(at), count++)
		ck_assert_uint_eq(HASH_ENTRY(at, struct entry, link)->key, key);
	return count;
}

/* Allocations fail from the start, from the middle, and never. */
START_TEST(test_insert_find_remove)
{
	static struct entry entries[ENTRIES];
	struct hash_table table = {};

	for (unsigned i = 0; i < ENTRIES; i++) {
		entries[i].key = i % KEYS;
		if (i >= (unsigned)_i * ENTRIES / 2)
			fault_alloc_fail(1);
		hash_table_insert(&table, &entries[i].link, &entries[i].key, sizeof(unsigned));
		(void)fault_alloc_stop();
	}
	ck_assert_int_eq(table.mask >= ENTRIES, _i == 2);
	for (unsigned key = 0; key <= KEYS; key++)
		ck_assert_uint_eq(count_with(&table, key), key < KEYS ? ENTRIES / KEYS : 0);

	for (struct hash_link *at = hash_table_next(&table, nullptr), *next; at; at = next) {
		next = hash_table_next(&table, at);
		if (HASH_ENTRY(at, struct entry, link)->key % 2)
			hash_table_remove(&table, at);
	}
	ck_assert_uint_eq(table.count, ENTRIES / 2);
	for (unsigned key = 0; key < KEYS; key++)
		ck_assert_uint_eq(count_with(&table, key), key % 2 ? 0 : ENTRIES / KEYS);

	hash_table_done(&table);
	ck_assert_ptr_null(HASH_ENTRY(hash_table_next(&table, nullptr), struct entry, link));
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("hash_table");
	TCase *tests = tcase_create("all");
	tcase_add_loop_test(tests, test_insert_find_remove, 0, 3);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
