/* Each thread's list of held locks, and the checks on it. */
#include "base/thread/lock_check.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/invariant.h"

/* The engine locks all segments on a page of memory, which may have 64 KiB. */
constexpr int HELD_LOCKS_MAX = 128;

static thread_local struct {
	struct lock_id *items[HELD_LOCKS_MAX];
	size_t count;
} held;

static const struct lock_rule *rule_of(struct lock_id *lock)
{
	const struct lock_rule *rule = atomic_load_explicit(&lock->rule, memory_order_relaxed);

	if (!rule) {
		rule = lock_rule_of(lock->name);
		atomic_store_explicit(&lock->rule, rule, memory_order_relaxed);
	}
	return rule;
}

[[noreturn]] static void broken(const char *what, const char *how, const struct lock_id *lock)
{
	(void)fprintf(stderr, "protofs: lock rule broken: %s %s %s; see base/lock_order.c\n", what,
		      how, lock->name);
	abort();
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
	invariant(lock->name);
	for (size_t i = 0; i < held.count; i++)
		if (!may_follow(held.items[i], lock))
			broken(lock->name, "taken under", held.items[i]);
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
	broken("this thread", "does not hold", lock);
}

void lock_check_released(const struct lock_id *lock)
{
	struct lock_id **entry = find_held(lock);

	*entry = held.items[--held.count];
}

void lock_check_held(const struct lock_id *lock)
{
	(void)find_held(lock);
}

void lock_check_wait(enum lock_hold needed, const char *what)
{
	for (size_t i = 0; i < held.count; i++)
		if (rule_of(held.items[i])->hold < needed)
			broken(what, "under", held.items[i]);
}
