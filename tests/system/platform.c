/* Redirects the product's threads, locks, clocks and disk waits to the scheduler. */
#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <sys/file.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "engine/disk.h"
#include "tests/system/scheduler.h"
#include "tests/system/wrap.h"

constexpr int DISK_DELAY_MS = 3;
constexpr int EXCLUSIVE = -1;

/* ---- Time: all clocks show the same ---- */

static uint64_t ms_of(const struct timespec *time)
{
	return (uint64_t)time->tv_sec * 1000 + (uint64_t)time->tv_nsec / 1000000;
}

WRAP(clock_gettime, clockid_t, struct timespec *ret)
{
	*ret = (struct timespec){.tv_sec = (time_t)(now_ms() / 1000),
				 .tv_nsec = (long)(now_ms() % 1000) * 1000000};
	return 0;
}

WRAP(nanosleep, const struct timespec *time, struct timespec *)
{
	thread_sleep(ms_of(time));
	return 0;
}

/* ---- Threads ---- */

WRAP(pthread_create, pthread_t *ret, const pthread_attr_t *, void *(*run)(void *), void *arg)
{
	*ret = (pthread_t)thread_start(process_current(), run, arg);
	return 0;
}

WRAP(pthread_join, pthread_t thread, void **)
{
	thread_join((unsigned)thread);
	return 0;
}

/* These two would apply to the whole simulation. */
WRAP(pthread_setname_np, pthread_t, const char *)
{
	return 0;
}

WRAP(setpriority, __priority_which_t, id_t, int)
{
	return 0;
}

/* ---- Locks ---- */

/* Overlays the start of a mutex or rwlock, which the C library initializes to zero. */
struct lock {
	int holders; /* or EXCLUSIVE */
	int waiters;
};

static int acquire(struct lock *lock, bool shared)
{
	while (shared ? lock->holders == EXCLUSIVE : lock->holders != 0) {
		lock->waiters++;
		(void)thread_wait(lock, FOREVER);
		lock->waiters--;
	}
	lock->holders = shared ? lock->holders + 1 : EXCLUSIVE;
	return 0;
}

static int release(struct lock *lock)
{
	lock->holders = lock->holders == EXCLUSIVE ? 0 : lock->holders - 1;
	if (lock->waiters > 0)
		thread_wake_all(lock);
	return 0;
}

WRAP(pthread_mutex_lock, pthread_mutex_t *mutex)
{
	return acquire((struct lock *)mutex, false);
}

WRAP(pthread_mutex_trylock, pthread_mutex_t *mutex)
{
	struct lock *lock = (struct lock *)mutex;
	return lock->holders != 0 ? EBUSY : acquire(lock, false);
}

WRAP(pthread_mutex_unlock, pthread_mutex_t *mutex)
{
	return release((struct lock *)mutex);
}

WRAP(pthread_rwlock_rdlock, pthread_rwlock_t *lock)
{
	return acquire((struct lock *)lock, true);
}

WRAP(pthread_rwlock_wrlock, pthread_rwlock_t *lock)
{
	return acquire((struct lock *)lock, false);
}

WRAP(pthread_rwlock_unlock, pthread_rwlock_t *lock)
{
	return release((struct lock *)lock);
}

/* ---- Condition variables and semaphores ---- */

static int wait_unlocked(const pthread_cond_t *cond, struct lock *lock, uint64_t until_ms)
{
	(void)release(lock);
	const bool woken = thread_wait(cond, until_ms);
	(void)acquire(lock, false);
	return woken ? 0 : ETIMEDOUT;
}

WRAP(pthread_cond_wait, pthread_cond_t *cond, pthread_mutex_t *mutex)
{
	return wait_unlocked(cond, (struct lock *)mutex, FOREVER);
}

WRAP(pthread_cond_timedwait, pthread_cond_t *cond, pthread_mutex_t *mutex,
     const struct timespec *until)
{
	return wait_unlocked(cond, (struct lock *)mutex, ms_of(until));
}

WRAP(pthread_cond_signal, pthread_cond_t *cond)
{
	thread_wake_one(cond);
	return 0;
}

WRAP(pthread_cond_broadcast, pthread_cond_t *cond)
{
	thread_wake_all(cond);
	return 0;
}

static int wait_for_post(sem_t *semaphore, uint64_t until_ms)
{
	while (sem_trywait(semaphore) < 0) {
		if (!thread_wait(semaphore, until_ms)) {
			errno = ETIMEDOUT;
			return -1;
		}
	}
	return 0;
}

WRAP(sem_wait, sem_t *semaphore)
{
	return wait_for_post(semaphore, FOREVER);
}

WRAP(sem_clockwait, sem_t *semaphore, clockid_t, const struct timespec *until)
{
	return wait_for_post(semaphore, ms_of(until));
}

WRAP(sem_post, sem_t *semaphore)
{
	thread_wake_all(semaphore);
	return __real_sem_post(semaphore);
}

/* ---- Disks: other threads run, and the power may fail, before each flush ---- */

WRAP(disk_commit, struct disk *disk, struct disk_job *jobs, size_t count)
{
	io_delay(DISK_DELAY_MS);
	return __real_disk_commit(disk, jobs, count);
}

WRAP(disk_sync_dir, struct disk *disk, const char *path)
{
	io_delay(DISK_DELAY_MS);
	return __real_disk_sync_dir(disk, path);
}

/* Only the backup is in a real directory. Its writer may be killed, but its disk loses nothing. */
WRAP(fsync, int)
{
	io_delay(DISK_DELAY_MS);
	return 0;
}

/* A killed process would keep its lock, since its descriptors stay open. */
WRAP(flock, int, int)
{
	return 0;
}
