/* The upload window keeps the uplink busy, and holds little more than that needs. */
#include <check.h>
#include <stdlib.h>

#include "base/attr.h"
#include "cloud/upload/window.h"

constexpr int MB = 1000000;
constexpr int BLOCK = 5 * MB;
constexpr int TRANSFERS = 8;

static const struct link {
	uint64_t shared_mb, each_mb; /* a second: of all connections, and of one */
	bool contended;
	uint64_t blocks; /* in flight, once the window has settled */
} links[] = {
	{2, 80, false, 2},           {2, 80, true, 1},   {20, 80, false, 2},
	{20, 80, true, 1},           {100, 80, true, 6}, {1000, 80, true, TRANSFERS},
	{1000, 4, false, TRANSFERS},
};

/* Sends one window after the other, and returns the size of the last. */
static uint64_t settle(struct upload_window *window, const struct link *link, uint64_t *now_ms)
{
	struct window_flight flights[TRANSFERS];
	uint64_t count = 0;

	for (unsigned round = 0; round < 10; round++) {
		if (link->contended)
			upload_window_contend(window, *now_ms);
		count = upload_window_blocks(window, 0, BLOCK, *now_ms);
		count = count < TRANSFERS ? count : TRANSFERS;
		for (uint64_t i = 0; i < count; i++)
			flights[i] = upload_window_send(window, BLOCK, *now_ms);
		const uint64_t all_mb = count * link->each_mb;
		*now_ms += count * BLOCK / 1000 /
			   (all_mb < link->shared_mb ? all_mb : link->shared_mb);
		for (uint64_t i = 0; i < count; i++)
			upload_window_deliver(window, &flights[i], *now_ms);
	}
	return count;
}

START_TEST(the_window_fits_the_link)
{
	struct upload_window window = {};
	uint64_t now_ms = 0;

	ck_assert_uint_eq(upload_window_blocks(&window, 0, BLOCK, now_ms), 1);
	ck_assert_uint_eq(settle(&window, &links[_i], &now_ms), links[_i].blocks);
}
END_TEST

START_TEST(the_window_follows_a_link_that_slows_down)
{
	const struct link fast = {.shared_mb = 1000, .each_mb = 500};
	struct upload_window window = {};
	uint64_t now_ms = 0;

	ck_assert_uint_eq(settle(&window, &fast, &now_ms), TRANSFERS);
	ck_assert_uint_eq(upload_window_blocks(&window, MB, BLOCK, now_ms), 1);
	const struct window_flight failed = upload_window_send(&window, BLOCK, now_ms);
	upload_window_cancel(&window, &failed, now_ms);
	ck_assert_uint_eq(settle(&window, &links[_i], &now_ms), links[_i].blocks);
}
END_TEST

START_TEST(the_next_block_is_written_before_the_window_drains)
{
	struct upload_window window = {};
	uint64_t now_ms = 0;

	for (uint64_t count = settle(&window, &links[0], &now_ms); count > 0; count--)
		(void)upload_window_send(&window, BLOCK, now_ms);
	ck_assert_uint_eq(upload_window_blocks(&window, 0, BLOCK, now_ms), 2);
	ck_assert_uint_eq(upload_window_blocks(&window, 0, BLOCK, now_ms + window.block_ms), 3);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("window");
	tcase_set_timeout(tcase, 60);
	tcase_add_loop_test(tcase, the_window_fits_the_link, 0, (int)ARRAY_SIZE(links));
	tcase_add_loop_test(tcase, the_window_follows_a_link_that_slows_down, 0,
			    (int)ARRAY_SIZE(links));
	tcase_add_test(tcase, the_next_block_is_written_before_the_window_drains);
	Suite *suite = suite_create("window");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
