/*
 * A thread that sleeps until another one wakes it, and it alone. Whoever wakes several takes them from their list under its lock, and
 * wakes them when it has let the lock go. With a condition variable, each would wake up only to sleep at the lock.
 */
#ifndef PROTOFS_BASE_SLEEPER_H
#define PROTOFS_BASE_SLEEPER_H

#include <semaphore.h>
#include <stdbool.h>
#include <stdint.h>

struct sleeper {
	sem_t woken;
	struct sleeper *next; /* of those that are woken together */
};

void sleeper_init(struct sleeper *sleeper);
/* Each waking that is due must have ended a sleep. */
void sleeper_done(struct sleeper *sleeper);

/* Returns at once if it was woken before. */
void sleeper_sleep(struct sleeper *sleeper);
/* The same; false: WAIT_MS are over, and nobody has woken it. */
bool sleeper_sleep_for(struct sleeper *sleeper, uint64_t wait_ms);

/* Puts SLEEPER at the front of LIST. */
void sleepers_add(struct sleeper **list, struct sleeper *sleeper);
/* Wakes all of LIST, from its front on. Each may be gone from then on. Accepts NULL. */
void sleepers_wake(struct sleeper *list);

#endif
