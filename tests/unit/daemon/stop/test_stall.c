/* When a stopping daemon gives up on its bucket. */
#include <check.h>
#include <stdlib.h>

#include "cloud/cloud.h"
#include "daemon/stop/stall.h"

constexpr int START_MS = 1000;
constexpr int STEP_MS = 500;
constexpr int LONG_MS = 10 * STALL_MS;
enum weather { THROTTLED, SLOW_AFTER_A_FAILURE, FLAKY, HUNG, FAILING, WEATHERS };

/* The time until the stall, or LONG_MS. */
static uint64_t endure(enum weather weather)
{
	struct uploader_status upload = {.state = UPLOADER_BUSY, .in_flight = 1};
	struct block_store_status remote = {.moved_ms = weather == HUNG ? START_MS : 0};
	struct stall stall;

	stall_init(&stall, START_MS);
	for (uint64_t step = 0; step * STEP_MS < LONG_MS; step++) {
		const uint64_t now_ms = START_MS + step * STEP_MS;
		if (weather != THROTTLED && weather != HUNG) {
			remote.retrying = weather == SLOW_AFTER_A_FAILURE ? step == 1 : step % 2;
			remote.failures += remote.retrying;
			remote.moved_ms = remote.retrying ? 0 : now_ms;
		}
		upload.bytes_uploaded += weather == FLAKY && step % 10 == 0;
		if (stall_sample(&stall, &upload, &remote, now_ms))
			return step * STEP_MS;
	}
	return LONG_MS;
}

START_TEST(slow_progress_is_no_stall)
{
	ck_assert_uint_eq(endure((enum weather)_i), LONG_MS);
}
END_TEST

START_TEST(an_outage_is_a_stall)
{
	const uint64_t took_ms = endure((enum weather)_i);
	ck_assert_uint_ge(took_ms, STALL_MS);
	ck_assert_uint_le(took_ms, STALL_MS + STEP_MS);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("stall");
	tcase_add_loop_test(tcase, slow_progress_is_no_stall, THROTTLED, HUNG);
	tcase_add_loop_test(tcase, an_outage_is_a_stall, HUNG, WEATHERS);
	Suite *suite = suite_create("daemon/stall");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
