/* The observer of each thread's long waits. */
#include "base/waiting.h"

#include <time.h>

/* Longer than ordinary contention. */
enum { PATIENCE_NS = 20000000, SECOND_NS = 1000000000 };

/* Per thread, because a wait lies many layers below the request that causes it. */
static _Thread_local const struct waiting_observer *current;
static _Thread_local void *current_arg;

void waiting_observe(const struct waiting_observer *observer, void *arg)
{
	current = observer;
	current_arg = arg;
}

void waiting_begin(void)
{
	if (current)
		current->begin(current_arg);
}

bool waiting_is_abandoned(void)
{
	return current && current->is_abandoned && current->is_abandoned(current_arg);
}

/* On the wall clock, because ThreadSanitizer does not know the locks that take another. */
static const struct timespec *end_of_patience(struct timespec *ret)
{
	(void)clock_gettime(CLOCK_REALTIME, ret);
	ret->tv_sec += (ret->tv_nsec + PATIENCE_NS) / SECOND_NS;
	ret->tv_nsec = (ret->tv_nsec + PATIENCE_NS) % SECOND_NS;
	return ret;
}

void waiting_lock(pthread_mutex_t *lock)
{
	struct timespec until;

	if (current && (pthread_mutex_trylock(lock) == 0 ||
			pthread_mutex_timedlock(lock, end_of_patience(&until)) == 0))
		return;
	waiting_begin();
	(void)pthread_mutex_lock(lock);
}

void waiting_rdlock(pthread_rwlock_t *lock)
{
	struct timespec until;

	if (current && (pthread_rwlock_tryrdlock(lock) == 0 ||
			pthread_rwlock_timedrdlock(lock, end_of_patience(&until)) == 0))
		return;
	waiting_begin();
	(void)pthread_rwlock_rdlock(lock);
}

void waiting_wrlock(pthread_rwlock_t *lock)
{
	struct timespec until;

	if (current && (pthread_rwlock_trywrlock(lock) == 0 ||
			pthread_rwlock_timedwrlock(lock, end_of_patience(&until)) == 0))
		return;
	waiting_begin();
	(void)pthread_rwlock_wrlock(lock);
}
