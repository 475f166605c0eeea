/*
 * A wakeup for one specific thread. The waker collects sleepers under its lock and wakes them after
 * unlocking, which avoids the thundering herd of a condition variable.
 */
#ifndef PROTOFS_BASE_SLEEPER_H
#define PROTOFS_BASE_SLEEPER_H

#include <semaphore.h>
#include <stdint.h>

struct sleeper {
	sem_t woken;
	struct sleeper *next; /* in a wakeup list */
};

void sleeper_init(struct sleeper *sleeper);
/* No wakeup may be pending. */
void sleeper_done(struct sleeper *sleeper);

/* Returns at once if it was woken before. */
void sleeper_sleep(struct sleeper *sleeper);
/* The same; false on timeout. */
bool sleeper_sleep_for(struct sleeper *sleeper, uint64_t wait_ms);

/* Puts SLEEPER at the front of LIST. */
void sleepers_add(struct sleeper **list, struct sleeper *sleeper);
/* Wakes all of LIST (may be nullptr) in order. A woken sleeper may be freed at once. */
void sleepers_wake(struct sleeper *list);

#endif
