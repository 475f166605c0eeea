/* The periodic worker; see periodic.h. */
#include "base/thread/periodic.h"
#include "base/attr.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>

#include "base/cond.h"
#include "base/lock.h"

enum periodic_state { PERIODIC_SCHEDULED, PERIODIC_WOKEN, PERIODIC_CANCELLED }; /* by precedence */

struct periodic {
	const char *name;
	periodic_job *job;
	void *arg;
	uint64_t first_ms;
	pthread_t thread;
	bool joinable; /* only the owner uses it */

	struct mutex lock;
	pthread_cond_t changed;
	enum periodic_state state; /* under LOCK */
};

/* Sleeps for WAIT_MS, or until the state has reached ENDS. False if the worker is cancelled. */
static bool await(struct periodic *worker, uint64_t wait_ms, enum periodic_state ends)
{
	const struct timespec until = cond_deadline(wait_ms == PERIODIC_IDLE ? 0 : wait_ms);

	mutex_lock(&worker->lock);
	while (wait_ms > 0 && worker->state < ends) {
		if (wait_ms == PERIODIC_IDLE)
			cond_wait(&worker->changed, &worker->lock);
		else if (cond_timedwait(&worker->changed, &worker->lock, &until) == ETIMEDOUT)
			break;
	}
	const bool goes_on = worker->state != PERIODIC_CANCELLED;
	if (goes_on && ends == PERIODIC_WOKEN)
		worker->state = PERIODIC_SCHEDULED; /* before the run, so that no wakeup is lost */
	mutex_unlock(&worker->lock);
	return goes_on;
}

static void raise_state(struct periodic *worker, enum periodic_state state)
{
	if (!worker)
		return;
	mutex_lock(&worker->lock);
	if (worker->state < state) {
		worker->state = state;
		(void)pthread_cond_signal(&worker->changed);
	}
	mutex_unlock(&worker->lock);
}

static void *run(void *arg)
{
	struct periodic *worker = arg;

	(void)pthread_setname_np(pthread_self(), worker->name);
	for (uint64_t pause_ms = worker->first_ms; await(worker, pause_ms, PERIODIC_WOKEN);)
		pause_ms = worker->job(worker->arg);
	return nullptr;
}

int periodic_start(const char *name, periodic_job *job, void *arg, uint64_t first_ms,
		   struct periodic **worker)
{
	static const int faults[] = {SIGSEGV, SIGBUS, SIGFPE, SIGILL};
	struct periodic *self = malloc(sizeof(*self));
	sigset_t blocked, before;

	*worker = self;
	if (!self)
		return -ENOMEM;
	*self = (struct periodic){.name = name, .job = job, .arg = arg, .first_ms = first_ms};
	mutex_init(&self->lock, "base.periodic");
	cond_init_monotonic(&self->changed);
	(void)sigfillset(&blocked);
	for (size_t i = 0; i < ARRAY_SIZE(faults); i++)
		(void)sigdelset(&blocked, faults[i]); /* a blocked fault would bypass its handler */
	(void)pthread_sigmask(SIG_SETMASK, &blocked, &before);
	const int r = -pthread_create(&self->thread, nullptr, run, self);
	(void)pthread_sigmask(SIG_SETMASK, &before, nullptr);
	self->joinable = r == 0;
	if (r < 0)
		periodic_stop(worker);
	return r;
}

bool periodic_sleep(struct periodic *worker, uint64_t wait_ms)
{
	return await(worker, wait_ms, PERIODIC_CANCELLED);
}

void periodic_wake(struct periodic *worker)
{
	raise_state(worker, PERIODIC_WOKEN);
}

void periodic_cancel(struct periodic *worker)
{
	raise_state(worker, PERIODIC_CANCELLED);
}

bool periodic_join(struct periodic *worker)
{
	if (!worker || !worker->joinable)
		return false;
	periodic_cancel(worker);
	(void)pthread_join(worker->thread, nullptr);
	worker->joinable = false;
	return true;
}

void periodic_stop(struct periodic **worker)
{
	if (!*worker)
		return;
	(void)periodic_join(*worker);
	(void)pthread_cond_destroy(&(*worker)->changed);
	mutex_done(&(*worker)->lock);
	free(*worker);
	*worker = nullptr;
}
