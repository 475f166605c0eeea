/* Mutexes and read-write locks. Debug builds check their use: see lock_check.h. */
#ifndef PROTOFS_BASE_LOCK_H
#define PROTOFS_BASE_LOCK_H

#include <pthread.h>
#include <stdint.h>
#include <time.h>

/* NAME is a literal, and selects the lock's rule in lock_order.c. */
struct lock_id {
	const char *name;
	const struct lock_rule *_Atomic rule; /* looked up on first use */
};

struct mutex {
	pthread_mutex_t raw;
	struct lock_id id;
};

struct rwlock {
	pthread_rwlock_t raw;
	struct lock_id id;
};

#define MUTEX_INITIALIZER(lock_name)                                                               \
	{                                                                                          \
		.raw = PTHREAD_MUTEX_INITIALIZER, .id.name = (lock_name)                           \
	}

void mutex_init(struct mutex *mutex, const char *name);
void mutex_done(struct mutex *mutex);
void mutex_lock(struct mutex *mutex);
/* Cannot deadlock, and so may be called against the order. */
[[nodiscard]] bool mutex_trylock(struct mutex *mutex);
/* False on timeout. */
[[nodiscard]] bool mutex_lock_for(struct mutex *mutex, uint64_t wait_ms);
void mutex_unlock(struct mutex *mutex);

void cond_wait(pthread_cond_t *cond, struct mutex *mutex);
/* UNTIL is from cond_deadline(), and COND from cond_init_monotonic(). Returns 0 or ETIMEDOUT. */
int cond_timedwait(pthread_cond_t *cond, struct mutex *mutex, const struct timespec *until);

void rwlock_init(struct rwlock *lock, const char *name);
/* A waiting writer holds off new readers. */
void rwlock_init_prefer_writers(struct rwlock *lock, const char *name);
void rwlock_done(struct rwlock *lock);
void rwlock_rdlock(struct rwlock *lock);
void rwlock_wrlock(struct rwlock *lock);
[[nodiscard]] bool rwlock_rdlock_for(struct rwlock *lock, uint64_t wait_ms);
[[nodiscard]] bool rwlock_wrlock_for(struct rwlock *lock, uint64_t wait_ms);
void rwlock_unlock(struct rwlock *lock);

/* The calling thread holds the lock. */
void mutex_assert_held(const struct mutex *mutex);
/* The calling thread holds no lock whose rule forbids this: see enum lock_hold. */
void locks_assert_may_flush(void);
void locks_assert_may_request(void);
void locks_assert_may_replicate(void);

#endif
