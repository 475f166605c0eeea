/* An array keeps its items when it grows, and when it cannot. */
#include <check.h>
#include <errno.h>
#include <stdint.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/compare.h"
#include "tests/lib/fault_alloc.h"

START_TEST(test_grows)
{
	uint32_t *items = nullptr;
	size_t capacity = 0;

	for (uint32_t i = 0; i < 1000; i++) {
		ck_assert_int_eq(array_reserve(&items, &capacity, i + 1, sizeof(*items)), 0);
		items[i] = i;
	}
	ck_assert_uint_eq(capacity, 1024);
	ck_assert_int_eq(array_reserve(&items, &capacity, 5000, sizeof(*items)), 0);
	ck_assert_uint_eq(capacity, 5000);
	ck_assert_int_eq(array_reserve_zeroed(&items, &capacity, 5001, sizeof(*items)), 0);
	for (size_t i = 5000; i < capacity; i++)
		ck_assert_uint_eq(items[i], 0);
	for (uint32_t i = 0; i < 1000; i++)
		ck_assert_uint_eq(items[i], i);
	free(items);
}
END_TEST

START_TEST(test_fails)
{
	uint32_t *items = nullptr;
	size_t capacity = 0;

	ck_assert_int_eq(array_reserve(&items, &capacity, 10, sizeof(*items)), 0);
	items[9] = 7;
	ck_assert_int_eq(array_reserve(&items, &capacity, SIZE_MAX / 4 + 2, sizeof(*items)),
			 -ENOMEM);
	if (fault_alloc_available()) {
		fault_alloc_fail(1);
		int r = array_reserve(&items, &capacity, 11, sizeof(*items));
		ck_assert(fault_alloc_stop());
		ck_assert_int_eq(r, -ENOMEM);
	}
	ck_assert_uint_eq(capacity, 10);
	ck_assert_uint_eq(items[9], 7);
	free(items);
}
END_TEST

START_TEST(test_search_finds_the_first_of_equal_items)
{
	struct {
		uint32_t *items;
		size_t count, capacity;
	} list = {};

	for (uint32_t i = 0; i < 20; i++) {
		for (uint32_t key = 0; key < 12; key++) {
			const size_t at = array_lower_bound(list.items, list.count, sizeof(key),
							    &key, compare_u32);
			ck_assert_uint_eq(at, min_u64(2 * (uint64_t)key, i));
		}
		const int r = ARRAY_APPEND(&list, items, i / 2);
		ck_assert_int_eq(r, 0);
	}
	free(list.items);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("array");
	TCase *tests = tcase_create("all");
	tcase_add_test(tests, test_grows);
	tcase_add_test(tests, test_fails);
	tcase_add_test(tests, test_search_finds_the_first_of_equal_items);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
