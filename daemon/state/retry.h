/* A thread that repeats an attempt, with exponential backoff, until it succeeds. */
#ifndef PROTOFS_DAEMON_STATE_RETRY_H
#define PROTOFS_DAEMON_STATE_RETRY_H

#include <pthread.h>

#include "base/attr.h"
#include "base/sleeper.h"

struct retry {
	bool (*attempt)(void *arg); /* true on success */
	void *arg;
	uint64_t pause_ms, pause_max_ms; /* before each attempt; doubles up to the maximum */
	/* Private, initially zero: */
	bool running;
	pthread_t thread;
	struct sleeper stop;
};

/* -EAGAIN: no thread can be created. */
MUST_CHECK int retry_start(struct retry *retry);
/* Waits for an attempt in progress. Accepts a RETRY that was not started. */
void retry_stop(struct retry *retry);

#endif
