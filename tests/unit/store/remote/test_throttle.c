/* A writer that is faster than the upload advances at the upload's speed, within the backlog's maximum. */
#include <check.h>
#include <stdlib.h>

#include "base/attr.h"
#include "store/remote/throttle.h"

constexpr uint64_t MIB = UINT64_C(1) << 20;

static const struct {
	uint64_t backlog_max, uplink; /* bytes, and bytes a second */
	uint64_t batch;               /* bytes whose uploads complete together */
} cases[] = {
	{256 * MIB, MIB / 4, 5 * MIB},
	{432 * MIB, 2 * MIB, 40 * MIB},
	{1700 * MIB, 100 * MIB, 40 * MIB},
	{70000 * MIB, 2 * MIB, 5 * MIB},
};

START_TEST(a_writer_follows_the_upload)
{
	constexpr int WRITE = 128 << 10;
	constexpr int TICK_MS = 10;
	constexpr int WINDOW_MS = 10000;
	constexpr int SETTLED_MS = 200000;
	const uint64_t max = cases[_i].backlog_max,
		       per_window = cases[_i].uplink * WINDOW_MS / 1000;
	struct throttle throttle = {};
	uint64_t written = max / 2, before = 0, ticket = throttle_ask(&throttle, WRITE);

	for (uint64_t ms = 0; ms < 2 * SETTLED_MS; ms += TICK_MS) {
		const uint64_t sent = cases[_i].uplink * ms / 1000;
		const uint64_t uploaded = sent - sent % cases[_i].batch;
		while (throttle_admits(&throttle, ticket, throttle_rate(written - uploaded, max),
				       ms)) {
			written += WRITE;
			ticket = throttle_ask(&throttle, WRITE);
		}
		if (ms % WINDOW_MS != 0)
			continue;
		ck_assert_uint_le(written - uploaded, max);
		if (ms >= SETTLED_MS) {
			ck_assert_uint_gt(written - before, per_window / 3);
			ck_assert_uint_lt(written - before, per_window * 2);
		}
		before = written;
	}
}
END_TEST

START_TEST(the_curve_is_open_at_first_and_never_closes)
{
	ck_assert_uint_eq(throttle_rate(300 * MIB, 400 * MIB), THROTTLE_OPEN);
	ck_assert_uint_eq(throttle_rate(MIB, 0), THROTTLE_OPEN);
	ck_assert_uint_gt(throttle_rate(UINT64_MAX, 400 * MIB), 0);
}
END_TEST

START_TEST(writers_go_in_order_and_do_not_pay_for_one_that_left)
{
	struct throttle throttle = {};
	const uint64_t large = throttle_ask(&throttle, MIB), small = throttle_ask(&throttle, 1);

	ck_assert(!throttle_admits(&throttle, large, MIB, 3600000)); /* idle time earns little */
	ck_assert(!throttle_admits(&throttle, small, MIB, 3600000));
	throttle_cancel(&throttle, MIB);
	ck_assert(throttle_admits(&throttle, small, MIB, 3600000));
}
END_TEST

START_TEST(a_full_window_delays_a_write_by_its_size)
{
	ck_assert_uint_le(throttle_delay_ms(4096, 2, 20 * MIB), 4);
	ck_assert_uint_ge(throttle_delay_ms(MIB, 2, 20 * MIB), 800);
	ck_assert_uint_eq(throttle_delay_ms(MIB, 1000, 1), 10000);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("throttle");
	tcase_set_timeout(tcase, 60);
	tcase_add_loop_test(tcase, a_writer_follows_the_upload, 0, (int)ARRAY_SIZE(cases));
	tcase_add_test(tcase, the_curve_is_open_at_first_and_never_closes);
	tcase_add_test(tcase, writers_go_in_order_and_do_not_pay_for_one_that_left);
	tcase_add_test(tcase, a_full_window_delays_a_write_by_its_size);
	Suite *suite = suite_create("throttle");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
