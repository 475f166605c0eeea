/* The periodic worker. A lost wakeup or a missed stop shows as a timeout. */
#include <check.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>

#include "base/clock.h"
#include "base/thread/periodic.h"

constexpr int SHORT_MS = 10;
constexpr int HOUR_MS = 3600000;

/* Each run announces itself, waits for a permit, and sleeps. */
struct probe {
	uint64_t sleep_ms, pause_ms;
	struct periodic *worker;
	sem_t began, permits;
	unsigned runs;
	bool slept;
	char name[16];
	sigset_t blocked;
};

static uint64_t job(void *arg)
{
	struct probe *probe = arg;

	probe->runs++;
	(void)pthread_getname_np(pthread_self(), probe->name, sizeof(probe->name));
	(void)pthread_sigmask(SIG_BLOCK, nullptr, &probe->blocked);
	(void)sem_post(&probe->began);
	(void)sem_wait(&probe->permits);
	probe->slept = periodic_sleep(probe->worker, probe->sleep_ms);
	return probe->pause_ms;
}

static void start(struct probe *probe, uint64_t first_ms)
{
	ck_assert_int_eq(sem_init(&probe->began, 0, 0), 0);
	ck_assert_int_eq(sem_init(&probe->permits, 0, 0), 0);
	ck_assert_int_eq(periodic_start("probe", job, probe, first_ms, &probe->worker), 0);
}

static void await_run(struct probe *probe)
{
	ck_assert_int_eq(sem_wait(&probe->began), 0);
}

static void permit(struct probe *probe)
{
	ck_assert_int_eq(sem_post(&probe->permits), 0);
}

static void stop(struct probe *probe)
{
	periodic_cancel(probe->worker);
	permit(probe);
	periodic_stop(&probe->worker);
	ck_assert_ptr_null(probe->worker);
}

START_TEST(test_repeats_while_another_job_blocks)
{
	struct probe blocked = {}, probe = {.pause_ms = SHORT_MS};

	start(&blocked, 0);
	await_run(&blocked);
	const uint64_t began_ms = clock_now_ms();
	start(&probe, SHORT_MS);
	for (uint64_t i = 1; i <= 3; i++) {
		await_run(&probe);
		ck_assert_uint_ge(clock_now_ms() - began_ms, i * SHORT_MS);
		permit(&probe);
	}
	stop(&probe);
	stop(&blocked);
	ck_assert_uint_eq(blocked.runs, 1);
}
END_TEST

START_TEST(test_wakeup_ends_any_pause)
{
	struct probe probe = {.pause_ms = HOUR_MS};

	start(&probe, PERIODIC_IDLE);
	for (int i = 0; i < 100; i++) {
		periodic_wake(probe.worker);
		await_run(&probe);
		permit(&probe);
	}
	stop(&probe);
	ck_assert_uint_eq(probe.runs, 100);
}
END_TEST

START_TEST(test_wakeup_outlasts_a_run_and_its_sleep)
{
	struct probe probe = {.sleep_ms = SHORT_MS, .pause_ms = PERIODIC_IDLE};

	start(&probe, 0);
	await_run(&probe);
	periodic_wake(probe.worker);
	const uint64_t began_ms = clock_now_ms();
	permit(&probe);
	await_run(&probe);
	ck_assert_uint_ge(clock_now_ms() - began_ms, SHORT_MS);
	ck_assert(probe.slept);
	stop(&probe);
}
END_TEST

START_TEST(test_stop_ends_a_sleep)
{
	struct probe probe = {.sleep_ms = HOUR_MS, .slept = true};

	start(&probe, 0);
	await_run(&probe);
	permit(&probe);
	periodic_stop(&probe.worker);
	ck_assert(!probe.slept);
}
END_TEST

START_TEST(test_nothing_runs_after_a_cancel)
{
	struct probe probe = {};

	start(&probe, HOUR_MS);
	periodic_cancel(probe.worker);
	periodic_wake(probe.worker);
	ck_assert(periodic_join(probe.worker));
	ck_assert(!periodic_join(probe.worker));
	for (int i = 0; i < 2; i++) { /* joined, and then nullptr */
		periodic_wake(probe.worker);
		stop(&probe);
	}
	ck_assert_uint_eq(probe.runs, 0);
}
END_TEST

START_TEST(test_name_and_signals)
{
	struct probe probe = {};
	sigset_t own;

	(void)sigemptyset(&own);
	(void)pthread_sigmask(SIG_SETMASK, &own, nullptr);
	start(&probe, 0);
	await_run(&probe);
	stop(&probe);
	ck_assert_str_eq(probe.name, "probe");
	ck_assert(sigismember(&probe.blocked, SIGTERM) && !sigismember(&probe.blocked, SIGSEGV));
	(void)pthread_sigmask(SIG_BLOCK, nullptr, &own);
	ck_assert(!sigismember(&own, SIGTERM));
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("periodic");
	TCase *tests = tcase_create("all");
	tcase_set_timeout(tests, 60);
	tcase_add_test(tests, test_repeats_while_another_job_blocks);
	tcase_add_test(tests, test_wakeup_ends_any_pause);
	tcase_add_test(tests, test_wakeup_outlasts_a_run_and_its_sleep);
	tcase_add_test(tests, test_stop_ends_a_sleep);
	tcase_add_test(tests, test_nothing_runs_after_a_cancel);
	tcase_add_test(tests, test_name_and_signals);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
