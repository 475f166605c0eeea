/* The locks of pthreads, with calls to the lock checker in debug builds. */
#include "base/lock.h"

#include "base/clock.h"
#include "base/thread/lock_check.h"

#ifdef NDEBUG
#define CHECKED(call) (false ? (call) : (void)0)
#else
#define CHECKED(call) (call)
#endif

/* On the wall clock, because ThreadSanitizer does not know the locks that take another. */
static const struct timespec *deadline(uint64_t wait_ms, struct timespec *ret)
{
	(void)clock_gettime(CLOCK_REALTIME, ret);
	const uint64_t ns = (uint64_t)ret->tv_nsec + wait_ms * MILLISECOND_NS;
	ret->tv_sec += (time_t)(ns / SECOND_NS);
	ret->tv_nsec = (long)(ns % SECOND_NS);
	return ret;
}

/* Returns TAKEN. */
static bool record(struct lock_id *id, bool taken)
{
	if (taken)
		CHECKED(lock_check_taken(id));
	return taken;
}

void mutex_init(struct mutex *mutex, const char *name)
{
	(void)pthread_mutex_init(&mutex->raw, nullptr);
	mutex->id = (struct lock_id){.name = name};
}

void mutex_done(struct mutex *mutex)
{
	(void)pthread_mutex_destroy(&mutex->raw);
}

void mutex_lock(struct mutex *mutex)
{
	CHECKED(lock_check_order(&mutex->id));
	(void)pthread_mutex_lock(&mutex->raw);
	CHECKED(lock_check_taken(&mutex->id));
}

bool mutex_trylock(struct mutex *mutex)
{
	return record(&mutex->id, pthread_mutex_trylock(&mutex->raw) == 0);
}

bool mutex_lock_for(struct mutex *mutex, uint64_t wait_ms)
{
	struct timespec until;

	CHECKED(lock_check_order(&mutex->id));
	const bool taken = pthread_mutex_trylock(&mutex->raw) == 0 ||
			   pthread_mutex_timedlock(&mutex->raw, deadline(wait_ms, &until)) == 0;
	return record(&mutex->id, taken);
}

void mutex_unlock(struct mutex *mutex)
{
	CHECKED(lock_check_released(&mutex->id));
	(void)pthread_mutex_unlock(&mutex->raw);
}

/* A wait releases its mutex and takes it again, after any lock that the thread took since. */
static void check_relock(struct lock_id *id)
{
	lock_check_released(id);
	lock_check_order(id);
	lock_check_taken(id);
}

void cond_wait(pthread_cond_t *cond, struct mutex *mutex)
{
	CHECKED(check_relock(&mutex->id));
	(void)pthread_cond_wait(cond, &mutex->raw);
}

int cond_timedwait(pthread_cond_t *cond, struct mutex *mutex, const struct timespec *until)
{
	CHECKED(check_relock(&mutex->id));
	return pthread_cond_timedwait(cond, &mutex->raw, until);
}

void rwlock_init(struct rwlock *lock, const char *name)
{
	(void)pthread_rwlock_init(&lock->raw, nullptr);
	lock->id = (struct lock_id){.name = name};
}

void rwlock_init_prefer_writers(struct rwlock *lock, const char *name)
{
	pthread_rwlockattr_t attr;

	(void)pthread_rwlockattr_init(&attr);
	(void)pthread_rwlockattr_setkind_np(&attr, PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP);
	(void)pthread_rwlock_init(&lock->raw, &attr);
	(void)pthread_rwlockattr_destroy(&attr);
	lock->id = (struct lock_id){.name = name};
}

void rwlock_done(struct rwlock *lock)
{
	(void)pthread_rwlock_destroy(&lock->raw);
}

void rwlock_rdlock(struct rwlock *lock)
{
	CHECKED(lock_check_order(&lock->id));
	(void)pthread_rwlock_rdlock(&lock->raw);
	CHECKED(lock_check_taken(&lock->id));
}

bool rwlock_rdlock_for(struct rwlock *lock, uint64_t wait_ms)
{
	struct timespec until;

	CHECKED(lock_check_order(&lock->id));
	const bool taken = pthread_rwlock_tryrdlock(&lock->raw) == 0 ||
			   pthread_rwlock_timedrdlock(&lock->raw, deadline(wait_ms, &until)) == 0;
	return record(&lock->id, taken);
}

void rwlock_wrlock(struct rwlock *lock)
{
	CHECKED(lock_check_order(&lock->id));
	(void)pthread_rwlock_wrlock(&lock->raw);
	CHECKED(lock_check_taken(&lock->id));
}

bool rwlock_wrlock_for(struct rwlock *lock, uint64_t wait_ms)
{
	struct timespec until;

	CHECKED(lock_check_order(&lock->id));
	const bool taken = pthread_rwlock_trywrlock(&lock->raw) == 0 ||
			   pthread_rwlock_timedwrlock(&lock->raw, deadline(wait_ms, &until)) == 0;
	return record(&lock->id, taken);
}

void rwlock_unlock(struct rwlock *lock)
{
	CHECKED(lock_check_released(&lock->id));
	(void)pthread_rwlock_unlock(&lock->raw);
}

void mutex_assert_held(const struct mutex *mutex)
{
	CHECKED(lock_check_held(&mutex->id));
}

void locks_assert_may_flush(void)
{
	CHECKED(lock_check_wait(LOCK_MAY_FLUSH, "a flush"));
}

void locks_assert_may_request(void)
{
	CHECKED(lock_check_wait(LOCK_MAY_REQUEST, "a request"));
}

void locks_assert_may_replicate(void)
{
	CHECKED(lock_check_wait(LOCK_MAY_REPLICATE, "a wait for remote durability"));
}
