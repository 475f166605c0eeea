/* Per-thread wakeups, built on semaphores. */
#include "base/sleeper.h"

#include <errno.h>
#ifdef __SANITIZE_THREAD__
#include <sanitizer/tsan_interface.h>
#endif

#include "base/cond.h"

void sleeper_init(struct sleeper *sleeper)
{
	(void)sem_init(&sleeper->woken, 0, 0);
	sleeper->next = nullptr;
}

void sleeper_done(struct sleeper *sleeper)
{
	(void)sem_destroy(&sleeper->woken);
}

void sleeper_sleep(struct sleeper *sleeper)
{
	while (sem_wait(&sleeper->woken) < 0 && errno == EINTR)
		;
}

bool sleeper_sleep_for(struct sleeper *sleeper, uint64_t wait_ms)
{
	const struct timespec until = cond_deadline(wait_ms);
	int r;

	while ((r = sem_clockwait(&sleeper->woken, CLOCK_MONOTONIC, &until)) < 0 && errno == EINTR)
		;
#ifdef __SANITIZE_THREAD__ /* ThreadSanitizer does not intercept sem_clockwait() */
	if (r == 0)
		__tsan_acquire(&sleeper->woken);
#endif
	return r == 0;
}

void sleepers_add(struct sleeper **list, struct sleeper *sleeper)
{
	sleeper->next = *list;
	*list = sleeper;
}

void sleepers_wake(struct sleeper *list)
{
	while (list) {
		struct sleeper *sleeper = list;
		list = sleeper->next;
		(void)sem_post(&sleeper->woken);
	}
}
