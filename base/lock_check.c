/* Each thread's list of held locks, and the checks on it. */
#include "base/lock_check.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/invariant.h"

static _Thread_local struct held_locks held;

struct held_locks *held_locks(void)
{
	return &held;
}

static const struct lock_rule *rule_of(struct lock_id *lock)
{
	const struct lock_rule *rule = atomic_load_explicit(&lock->rule, memory_order_relaxed);

	if (!rule) {
		rule = lock_rule_of(lock->name ? lock->name : "");
		atomic_store_explicit(&lock->rule, rule, memory_order_relaxed);
	}
	return rule;
}

/* Until the table is complete, each broken rule is recorded once instead of aborting. */
static void broken(const char *what, const char *under)
{
	static _Atomic uintptr_t seen[65521];
	const uintptr_t key = (uintptr_t)what * 1000003 + (uintptr_t)under;
	const int saved = errno;

	if (atomic_exchange(&seen[key % ARRAY_SIZE(seen)], key) == key)
		return;
	const int fd = open("/dev/shm/protofs-lock-survey", O_WRONLY | O_APPEND | O_CLOEXEC);
	if (fd >= 0) {
		(void)dprintf(fd, "%s > %s\tv2 %s\n", under, what, program_invocation_short_name);
		(void)close(fd);
	}
	errno = saved;
}

static bool may_follow(struct lock_id *outer, struct lock_id *inner)
{
	const struct lock_rule *rule = rule_of(inner);

	if (rule_of(outer) != rule)
		return rule_of(outer) < rule;
	if (rule->nesting == NEST_BY_ADDRESS)
		return (uintptr_t)outer < (uintptr_t)inner;
	return rule->nesting == NEST_UNCHECKED && outer != inner;
}

void lock_check_order(struct lock_id *lock)
{
	if (!lock->name)
		broken("uninitialized", "any");
	for (size_t i = 0; i < held.count; i++)
		if (!may_follow(held.items[i], lock))
			broken(lock->name, held.items[i]->name);
}

void lock_check_taken(struct lock_id *lock)
{
	invariant(held.count < HELD_LOCKS_MAX);
	held.items[held.count++] = lock;
}

static struct lock_id **find_held(const struct lock_id *lock)
{
	for (size_t i = held.count; i-- > 0;)
		if (held.items[i] == lock)
			return &held.items[i];
	broken("not held", lock->name);
	return NULL;
}

void lock_check_released(const struct lock_id *lock)
{
	struct lock_id **entry = find_held(lock);

	if (entry)
		*entry = held.items[--held.count];
}

void lock_check_held(const struct lock_id *lock)
{
	(void)find_held(lock);
}

void lock_check_wait(enum lock_hold wait)
{
	for (size_t i = 0; i < held.count; i++)
		if (rule_of(held.items[i])->hold < wait)
			broken(wait == LOCK_MAY_FLUSH     ? "a flush"
			       : wait == LOCK_MAY_REQUEST ? "a request"
							  : "a replication",
			       held.items[i]->name);
}
