/* Sets of ranges, against a bitmap. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/segment_ranges.h"

constexpr int SEGMENTS = 3;
constexpr int LENGTH = 40;

static struct segment_ranges set;
static uint8_t model[SEGMENTS][LENGTH];

static void teardown(void)
{
	segment_ranges_done(&set);
}

static struct segment_range random_range(unsigned *seed)
{
	struct segment_range range = {.segment = {{(uint8_t)(rand_r(seed) % SEGMENTS)}}};

	range.from = (uint64_t)rand_r(seed) % (LENGTH - 8);
	range.to = range.from + (uint64_t)rand_r(seed) % 9;
	return range;
}

static void assert_agrees(const struct segment_range *range)
{
	const uint8_t *marks = model[range->segment.bytes[0]] + range->from;
	const size_t size = (size_t)(range->to - range->from);
	uint8_t data[LENGTH];

	ck_assert(segment_ranges_find(&set, range, nullptr) == (memchr(marks, 1, size) != nullptr));
	ck_assert(segment_ranges_cover(&set, range) == (memchr(marks, 0, size) == nullptr));
	memset(data, 1, sizeof(data));
	segment_ranges_zero(&set, range, data);
	for (size_t i = 0; i < size; i++)
		ck_assert_int_eq(data[i], !marks[i]);
}

START_TEST(random_changes_match_the_model)
{
	unsigned seed = 1;

	for (unsigned i = 0; i < 5000; i++) {
		struct segment_range range = random_range(&seed);
		const bool add = rand_r(&seed) % 2;

		ck_assert_int_eq((add ? segment_ranges_add : segment_ranges_remove)(&set, &range),
				 0);
		memset(model[range.segment.bytes[0]] + range.from, add, range.to - range.from);
		range = random_range(&seed);
		assert_agrees(&range);
	}
}
END_TEST

START_TEST(only_a_whole_list_decodes)
{
	struct buf bytes = {.max = 4096};

	ck_assert_int_eq(segment_ranges_add(&set, &(struct segment_range){{{1}}, 5, 9}), 0);
	ck_assert_int_eq(segment_ranges_add(&set, &(struct segment_range){{{2}}, 0, UINT64_MAX}),
			 0);
	ck_assert_int_eq(segment_ranges_encode(&set, &bytes), 0);
	for (size_t size = 0; size <= bytes.size; size++) {
		struct segment_ranges copy = {};
		struct slice in = {bytes.data, size};

		ck_assert_int_eq(segment_ranges_decode(&in, &copy),
				 size < bytes.size ? -EBADMSG : 0);
		if (size == bytes.size)
			ck_assert_mem_eq(copy.items, set.items, 2 * sizeof(*set.items));
		segment_ranges_done(&copy);
	}
	buf_done(&bytes);
}
END_TEST

START_TEST(a_full_set_only_merges)
{
	for (uint64_t i = 0; i <= SEGMENT_RANGES_MAX; i++)
		ck_assert_int_eq(
			segment_ranges_add(&set, &(struct segment_range){{{}}, 4 * i, 4 * i + 3}),
			i < SEGMENT_RANGES_MAX ? 0 : -E2BIG);
	ck_assert_int_eq(segment_ranges_remove(&set, &(struct segment_range){{{}}, 1, 2}), -E2BIG);
	ck_assert_int_eq(segment_ranges_add(&set, &(struct segment_range){{{}}, 3, 4}), 0);
	ck_assert_uint_eq(segment_ranges_bytes(&set), 3 * SEGMENT_RANGES_MAX + 1);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("segment ranges");
	TCase *tcase = tcase_create("all");

	tcase_add_checked_fixture(tcase, nullptr, teardown);
	tcase_add_test(tcase, random_changes_match_the_model);
	tcase_add_test(tcase, only_a_whole_list_decodes);
	tcase_add_test(tcase, a_full_set_only_merges);
	suite_add_tcase(suite, tcase);

	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
