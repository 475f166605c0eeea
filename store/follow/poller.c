/*
 * Polls twice per upload interval of the owner. A change reaches the remote within one interval, so
 * half an interval remains for the transfers before the replica is two intervals behind.
 */
#include "store/follow/poller.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/cond.h"
#include "base/lock.h"
#include "base/thread/periodic.h"
#include "status/cloud.h"
#include "store/follow/catch_up.h"
#include "store/store.h"

constexpr int PAUSE_MIN_MS = 25;
constexpr int PAUSE_DEFAULT_MS = 2500;
constexpr int PAUSE_MAX_MS = 30000;   /* the owner may shorten its interval */
constexpr int PAUSE_FAILED_MS = 1000; /* at least, after a failure */
constexpr int FIRST_POLL_WAIT_MS =
	5000;                         /* then the mount begins with the state that the clone has */
constexpr int STALE_AFTER_MS = 10000; /* of lag beyond a pause */

enum poller_state {
	POLLER_STARTING, /* no poll has ended */
	POLLER_CURRENT,  /* the last poll succeeded */
	POLLER_FAILING,  /* it failed with ERROR */
};

struct poller {
	struct poller_options options;
	struct catch_up clone; /* the thread's */
	struct periodic *worker;

	struct mutex lock; /* of all below, which only the thread changes */
	pthread_cond_t changed;
	enum poller_state state;
	struct reterr error;
	uint64_t current_ms; /* start of the last successful poll; before that, of the thread */
	uint64_t pause_ms;
	uint64_t manifest, root_seq; /* 0 before the first successful poll */
};

static uint64_t pause_for(const struct cloud_policy *policy)
{
	const uint64_t half_ms = policy->interval_ms ? policy->interval_ms / 2 : PAUSE_DEFAULT_MS;

	return half_ms < PAUSE_MIN_MS   ? PAUSE_MIN_MS
	       : half_ms > PAUSE_MAX_MS ? PAUSE_MAX_MS
					: half_ms;
}

/* Records the result R of the poll that began at START_MS. Returns the state before it. */
static enum poller_state record(struct poller *poller, int r, const struct reterr *why,
				uint64_t start_ms)
{
	mutex_lock(&poller->lock);
	const enum poller_state before = poller->state;
	poller->state = r < 0 ? POLLER_FAILING : POLLER_CURRENT;
	poller->error = (struct reterr){};
	if (r < 0) {
		(void)reterr_set(&poller->error, r, "%s", store_why(why, r));
	} else {
		poller->current_ms = start_ms;
		poller->pause_ms = pause_for(&poller->clone.newest.policy);
		poller->manifest = poller->clone.applied;
		poller->root_seq = poller->clone.newest.root.seq;
	}
	(void)pthread_cond_broadcast(&poller->changed);
	mutex_unlock(&poller->lock);
	return before;
}

static uint64_t poll_once(void *arg)
{
	static const struct reterr news = {.text = "this replica follows its bucket again"};
	struct poller *poller = arg;
	const struct poller_options *options = &poller->options;
	const uint64_t start_ms = clock_now_ms();
	struct reterr why = {}, event;

	const int r = catch_up(&poller->clone, &why);
	if (r == -ECANCELED)
		return PAUSE_FAILED_MS;
	const bool was_failing = record(poller, r, &why, start_ms) == POLLER_FAILING;
	if (r == 0)
		options->applied(options->arg);
	if (r == 0 && was_failing)
		options->report(options->arg, &news);
	if (r < 0 && !was_failing) {
		(void)reterr_set(&event, r,
				 "this replica cannot follow its bucket, and keeps trying: %s",
				 store_why(&why, r));
		options->report(options->arg, &event);
	}
	return r < 0 && poller->pause_ms < PAUSE_FAILED_MS ? PAUSE_FAILED_MS : poller->pause_ms;
}

static void await_first_poll(struct poller *poller)
{
	const struct timespec until = cond_deadline(FIRST_POLL_WAIT_MS);

	mutex_lock(&poller->lock);
	while (poller->state == POLLER_STARTING &&
	       cond_timedwait(&poller->changed, &poller->lock, &until) != ETIMEDOUT)
		;
	mutex_unlock(&poller->lock);
}

int poller_start(const struct poller_options *options, struct poller **ret)
{
	struct poller *poller = calloc(1, sizeof(*poller));

	if (!poller)
		return -ENOMEM;
	poller->options = *options;
	poller->clone = (struct catch_up){.engine = options->engine,
					  .remote = options->remote,
					  .path = options->path,
					  .released = options->released,
					  .intent = ATTACH_READ};
	poller->current_ms = clock_now_ms();
	poller->pause_ms = PAUSE_FAILED_MS;
	mutex_init(&poller->lock, "store.poller");
	cond_init_monotonic(&poller->changed);
	int r = periodic_start("poller", poll_once, poller, 0, &poller->worker);
	if (r < 0) {
		poller_free(poller);
		return r;
	}
	await_first_poll(poller);
	*ret = poller;
	return 0;
}

void poller_free(struct poller *poller)
{
	if (!poller)
		return;
	periodic_stop(&poller->worker);
	(void)pthread_cond_destroy(&poller->changed);
	mutex_done(&poller->lock);
	free(poller);
}

void poller_status(struct poller *poller, struct cloud_status *ret)
{
	mutex_lock(&poller->lock);
	ret->state = CLOUD_FOLLOWING;
	ret->ms_behind = clock_now_ms() - poller->current_ms;
	ret->stale = poller->state != POLLER_CURRENT ||
		     ret->ms_behind > poller->pause_ms + STALE_AFTER_MS;
	ret->manifest = poller->manifest;
	ret->root_seq = poller->root_seq;
	ret->error = poller->error;
	mutex_unlock(&poller->lock);
}
