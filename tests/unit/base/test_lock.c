/* The lock checker accepts what the rules allow, and aborts with the names otherwise. */
#include <check.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/attr.h"
#include "base/cond.h"
#include "base/lock.h"

static struct mutex outer = MUTEX_INITIALIZER("tree.gc");
static struct mutex inner = MUTEX_INITIALIZER("tree.log");
static struct mutex core = MUTEX_INITIALIZER("cluster.core");
static struct mutex leaf = MUTEX_INITIALIZER("leaf"), other = MUTEX_INITIALIZER("other");
static struct rwlock files[2];

static void setup(void)
{
	rwlock_init(&files[0], "tree.file");
	rwlock_init(&files[1], "tree.file");
}

START_TEST(the_stated_order_passes)
{
	mutex_lock(&outer);
	locks_assert_may_replicate();
	rwlock_rdlock(&files[0]);
	ck_assert(rwlock_wrlock_for(&files[1], 1));
	mutex_lock(&inner);
	locks_assert_may_request();
	mutex_lock(&leaf);
	mutex_unlock(&outer);
	mutex_assert_held(&inner);
	ck_assert(mutex_trylock(&outer));
	ck_assert(!mutex_trylock(&outer));
	mutex_unlock(&leaf);
	locks_assert_may_flush();
	mutex_unlock(&outer);
	mutex_unlock(&inner);
	rwlock_unlock(&files[0]);
	rwlock_unlock(&files[1]);
	locks_assert_may_replicate();
}
END_TEST

static void take_outer(void)
{
	mutex_lock(&outer);
}

static void take_other_leaf(void)
{
	mutex_lock(&other);
}

static void take_files_backwards(void)
{
	rwlock_wrlock(&files[1]);
	rwlock_rdlock(&files[0]);
}

static void wait_under_inner(void)
{
	const struct timespec now = cond_deadline(0);
	pthread_cond_t cond;

	cond_init_monotonic(&cond);
	mutex_lock(&inner);
	(void)cond_timedwait(&cond, &outer, &now);
}

static void release_inner(void)
{
	mutex_unlock(&inner);
}

static void need_inner(void)
{
	mutex_assert_held(&inner);
}

static const struct {
	struct mutex *held;
	void (*then)(void);
	const char *message;
} faults[] = {
	{&inner, take_outer, "tree.gc taken under tree.log"},
	{&outer, take_outer, "tree.gc taken under tree.gc"},
	{&leaf, take_other_leaf, "other taken under leaf"},
	{&outer, take_files_backwards, "tree.file taken under tree.file"},
	{&outer, wait_under_inner, "tree.gc taken under tree.log"},
	{&outer, release_inner, "this thread does not hold tree.log"},
	{&outer, need_inner, "this thread does not hold tree.log"},
	{&leaf, locks_assert_may_flush, "a flush under leaf"},
	{&core, locks_assert_may_request, "a request under cluster.core"},
	{&inner, locks_assert_may_replicate, "a wait for remote durability under tree.log"},
};

START_TEST(a_broken_rule_aborts)
{
	const struct rlimit no_core = {};
	char said[256] = "";
	int ends[2], status;

	ck_assert_int_eq(pipe(ends), 0);
	const pid_t child = fork();
	if (child == 0) {
		(void)setrlimit(RLIMIT_CORE, &no_core);
		(void)dup2(ends[1], STDERR_FILENO);
		mutex_lock(faults[_i].held);
		faults[_i].then();
		_exit(0);
	}
	close(ends[1]);
	ck_assert_int_eq(waitpid(child, &status, 0), child);
	ck_assert(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT);
	ck_assert_int_gt(read(ends[0], said, sizeof(said) - 1), 0);
	ck_assert_msg(strstr(said, faults[_i].message), "it said: %s", said);
	close(ends[0]);
}
END_TEST

int main(void)
{
#ifdef NDEBUG
	puts("SKIP: only debug builds check locks");
	return 77;
#endif
	Suite *suite = suite_create("lock");
	TCase *tests = tcase_create("all");
	tcase_add_checked_fixture(tests, setup, nullptr);
	tcase_add_test(tests, the_stated_order_passes);
	tcase_add_loop_test(tests, a_broken_rule_aborts, 0, ARRAY_SIZE(faults));
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
