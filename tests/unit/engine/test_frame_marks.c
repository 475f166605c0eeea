/* The cache of frame offsets answers only with offsets that it was given for the same segment. */
#include <check.h>
#include <stdlib.h>

#include "engine/read/frame_marks.h"

static struct frame_marks marks;

START_TEST(the_first_frame_of_the_nearest_span_is_found)
{
	frame_marks_add(&marks, 1, 5000);
	frame_marks_add(&marks, 1, 4500);
	frame_marks_add(&marks, 1, 6000);
	frame_marks_add(&marks, 1, 90000);
	ck_assert_uint_eq(frame_marks_find(&marks, 1, 7, 4499), 7);
	ck_assert_uint_eq(frame_marks_find(&marks, 1, 7, 4500), 4500);
	ck_assert_uint_eq(frame_marks_find(&marks, 1, 7, 89999), 4500);
	ck_assert_uint_eq(frame_marks_find(&marks, 1, 7, 200000), 90000);
	ck_assert_uint_eq(frame_marks_find(&marks, 1, 5000, 89999), 5000);
	ck_assert_uint_eq(frame_marks_find(&marks, 1, 95000, 90000), 95000);
}
END_TEST

START_TEST(marks_that_share_a_slot_are_told_apart)
{
	const uint64_t lap = (uint64_t)FRAME_MARKS_SLOTS * FRAME_MARKS_SPAN;

	frame_marks_add(&marks, 2, 5000);
	ck_assert_uint_eq(frame_marks_find(&marks, 2 + FRAME_MARKS_SLOTS, 0, 6000), 0);
	ck_assert_uint_eq(frame_marks_find(&marks, 2, lap, lap + 6000), lap);
	frame_marks_add(&marks, 2, lap + 5500);
	ck_assert_uint_eq(frame_marks_find(&marks, 2, lap, lap + 6000), lap + 5500);
	ck_assert_uint_eq(frame_marks_find(&marks, 2, 0, 6000), 0);
	ck_assert_uint_eq(frame_marks_find(&marks, 2, 0, UINT64_MAX), 0);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("frame_marks");
	TCase *tcase = tcase_create("frame_marks");

	tcase_set_timeout(tcase, 60);
	tcase_add_test(tcase, the_first_frame_of_the_nearest_span_is_found);
	tcase_add_test(tcase, marks_that_share_a_slot_are_told_apart);
	suite_add_tcase(suite, tcase);

	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
