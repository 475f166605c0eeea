/* The retry thread behind the waits for free space and for unreachable metadata. */
#include "daemon/state/retry.h"

static void *run(void *arg)
{
	struct retry *retry = arg;
	uint64_t pause_ms = retry->pause_ms;

	do {
		if (sleeper_sleep_for(&retry->stop, pause_ms))
			return NULL;
		pause_ms = 2 * pause_ms < retry->pause_max_ms ? 2 * pause_ms : retry->pause_max_ms;
	} while (!retry->attempt(retry->arg));
	sleeper_sleep(&retry->stop); /* every wake-up must be consumed */
	return NULL;
}

int retry_start(struct retry *retry)
{
	sleeper_init(&retry->stop);
	int r = -pthread_create(&retry->thread, NULL, run, retry);
	retry->running = r == 0;
	if (r < 0)
		sleeper_done(&retry->stop);
	return r;
}

void retry_stop(struct retry *retry)
{
	if (!retry->running)
		return;
	sleepers_wake(&retry->stop);
	(void)pthread_join(retry->thread, NULL);
	sleeper_done(&retry->stop);
	retry->running = false;
}
