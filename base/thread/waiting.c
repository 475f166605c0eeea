/* The observer of each thread's long waits. */
#include "base/thread/waiting.h"

#include "base/clock.h"

/* Longer than ordinary contention. */
constexpr int PATIENCE_MS = 20;

/* Per thread, because a wait lies many layers below the request that causes it. */
static thread_local const struct waiting_observer *current;
static thread_local void *current_arg;
static thread_local bool is_shielded;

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

void waiting_for_disk(void)
{
	if (current && current->for_disk)
		current->for_disk();
}

bool waiting_is_abandoned(void)
{
	return !is_shielded && current && current->is_abandoned &&
	       current->is_abandoned(current_arg);
}

void waiting_shield(bool shields)
{
	is_shielded = shields;
}

void waiting_lock(struct mutex *lock)
{
	if (current && mutex_lock_for(lock, PATIENCE_MS))
		return;
	waiting_begin();
	mutex_lock(lock);
}

void waiting_rdlock(struct rwlock *lock)
{
	if (current && rwlock_rdlock_for(lock, PATIENCE_MS))
		return;
	waiting_begin();
	rwlock_rdlock(lock);
}

void waiting_wrlock(struct rwlock *lock)
{
	if (current && rwlock_wrlock_for(lock, PATIENCE_MS))
		return;
	waiting_begin();
	rwlock_wrlock(lock);
}

bool waiting_is_past(void *deadline_ms)
{
	return clock_now_ms() >= *(const uint64_t *)deadline_ms;
}
