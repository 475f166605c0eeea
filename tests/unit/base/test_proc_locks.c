/* Lookups in /proc/locks, also while its lines move. */
#include <check.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/os/proc_locks.h"
#include "tests/lib/wait.h"

static int new_lock(int kind, struct stat *ret)
{
	const int fd = memfd_create("lock", MFD_CLOEXEC);

	ck_assert(fd >= 0 && flock(fd, kind) == 0 && fstat(fd, ret) == 0);
	return fd;
}

START_TEST(only_the_exclusive_holder_is_found)
{
	struct stat st;
	const int fd = new_lock(LOCK_EX, &st);

	ck_assert(proc_locks_has_flock(getpid(), st.st_dev, st.st_ino));
	ck_assert(proc_locks_has_flock(getpid(), 0, st.st_ino));
	ck_assert(!proc_locks_has_flock(getppid(), st.st_dev, st.st_ino));
	ck_assert(!proc_locks_has_flock(getpid(), st.st_dev + 1, st.st_ino));
	ck_assert(!proc_locks_has_flock(getpid(), st.st_dev, st.st_ino + 1));
	ck_assert_int_eq(flock(fd, LOCK_SH), 0);
	ck_assert(!proc_locks_has_flock(getpid(), st.st_dev, st.st_ino));
	ck_assert_int_eq(proc_locks_holder(fd, getpid()), getpid());
	ck_assert_int_eq(proc_locks_holder(fd, getppid()), getpid());
	ck_assert_int_eq(flock(fd, LOCK_UN), 0);
	ck_assert_int_eq(proc_locks_holder(fd, getpid()), 0);
}
END_TEST

static void *lock_and_unlock(void *arg)
{
	const atomic_bool *done = arg;
	struct stat st;
	const int fd = new_lock(LOCK_EX, &st);

	for (unsigned i = 0; !atomic_load(done); i++) {
		ck_assert_int_eq(flock(fd, i % 2 ? LOCK_EX : LOCK_UN), 0);
		let_time_pass_us(20, "the change lands anywhere in a scan");
	}
	return nullptr;
}

START_TEST(a_lock_is_found_while_others_are_released)
{
	constexpr int LOCKS = 200;
	constexpr int ROUNDS = 4;
	static struct stat held[LOCKS];
	atomic_bool done = false;
	pthread_t thread;

	for (unsigned i = 0; i < LOCKS; i++)
		(void)new_lock(LOCK_EX, &held[i]);
	ck_assert_int_eq(pthread_create(&thread, nullptr, lock_and_unlock, &done), 0);
	for (unsigned i = 0; i < ROUNDS * LOCKS; i++)
		ck_assert(proc_locks_has_flock(getpid(), 0, held[i % LOCKS].st_ino));
	atomic_store(&done, true);
	ck_assert_int_eq(pthread_join(thread, nullptr), 0);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("proc_locks");
	TCase *tests = tcase_create("all");
	tcase_set_timeout(tests, 120);
	tcase_add_test(tests, only_the_exclusive_holder_is_found);
	tcase_add_test(tests, a_lock_is_found_while_others_are_released);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
