/* One run of the pool: its start, its orderly stop, and the requests postponed to the next run. */
#include "fs/fuse/worker_pool.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/cond.h"
#include "base/invariant.h"
#include "fs/fuse/protocol.h"
#include "fs/fuse/standby.h"
#include "fs/fuse/worker.h"

constexpr int WORKERS_NOTIFY_S = 10; /* how long notifications may delay shutdown */
constexpr int WORKERS_DRAIN_S = 1;   /* how long they run before their waits are cancelled */
constexpr int WORKERS_DELAY_MS = 10; /* between two calls of delays_stop */
constexpr int WORKERS_POSTPONE_S =
	1; /* how long a request waits for them in order to be postponed */

int workers_new(const struct workers_options *options, struct workers **ret)
{
	struct workers *workers = calloc(1, sizeof(*workers));
	if (!workers)
		return -ENOMEM;
	workers->options = *options;
	workers->spin.limit_ns = (int64_t)options->spin_us * 1000;
	mutex_init(&workers->lock, "fs.worker_pool");
	pthread_cond_init(&workers->large_freed, nullptr);
	cond_init_monotonic(&workers->notified);
	sem_init(&workers->wake, 0, 0);
	*ret = workers;
	return 0;
}

void workers_free(struct workers *workers)
{
	if (!workers)
		return;
	invariant(workers->threads == 0);
	for (struct postponed *request = workers->postponed, *next; request; request = next) {
		next = request->next;
		free(request);
	}
	sem_destroy(&workers->wake);
	pthread_cond_destroy(&workers->large_freed);
	pthread_cond_destroy(&workers->notified);
	mutex_done(&workers->lock);
	free(workers);
}

bool workers_are_stopping(const struct workers *workers)
{
	return atomic_load(&workers->ended);
}

void workers_resume(struct workers *workers)
{
	mutex_lock(&workers->lock);
	workers->quiescing = workers->ending = false;
	atomic_store(&workers->repeats, workers->postponed != nullptr);
	mutex_unlock(&workers->lock);
	atomic_store(&workers->ended, false);
	atomic_store(&workers->is_ready, false);
	atomic_store(&workers->spin.active, false);
}

void workers_poll(struct workers *workers)
{
	(void)sem_post(&workers->wake);
}

bool workers_notify(struct workers *workers)
{
	mutex_lock(&workers->lock);
	bool may = !workers->quiescing;
	workers->notifying += may ? 1 : 0;
	mutex_unlock(&workers->lock);
	return may;
}

void workers_notified(struct workers *workers)
{
	mutex_lock(&workers->lock);
	if (--workers->notifying == 0)
		(void)pthread_cond_broadcast(&workers->notified);
	mutex_unlock(&workers->lock);
}

/* Waits for all notifications to return. Returns false on timeout. */
static bool await_notifications(struct workers *workers, unsigned seconds)
{
	const struct timespec until = cond_deadline((uint64_t)seconds * 1000);
	int r = 0;

	mutex_lock(&workers->lock);
	while (workers->notifying > 0 && r == 0)
		r = cond_timedwait(&workers->notified, &workers->lock, &until);
	bool done = workers->notifying == 0;
	mutex_unlock(&workers->lock);
	return done;
}

bool workers_can_postpone(bool resumable)
{
	const struct worker *worker = worker_current();

	if (!worker || !worker->served || (!resumable && protocol_repeatable(worker->served) == 0))
		return false;
	mutex_lock(&worker->workers->lock);
	const bool quiescing = worker->workers->quiescing;
	mutex_unlock(&worker->workers->lock);
	/*
	 * A pending notification may be waiting for a page or directory that this request has
	 * locked.
	 */
	return quiescing && await_notifications(worker->workers, WORKERS_POSTPONE_S);
}

int workers_postpone(void)
{
	const struct worker *worker = worker_current();
	struct workers *workers = worker->workers;
	const size_t size = protocol_size(worker->served);
	struct postponed *request = malloc(sizeof(*request) + size);

	if (!request)
		return -ENOMEM;
	request->size = size;
	memcpy(request->bytes, worker->served, size);
	mutex_lock(&workers->lock);
	request->next = workers->postponed;
	workers->postponed = request;
	mutex_unlock(&workers->lock);
	return 0;
}

/* Runs the periodic callback until the run has to end. */
static void workers_watch(struct workers *workers)
{
	bool polling = false;

	while (!atomic_load(&workers->ended)) {
		struct timespec until = cond_deadline(workers->options.tick_ms);
		int r = polling ? sem_clockwait(&workers->wake, CLOCK_MONOTONIC, &until)
				: sem_wait(&workers->wake);
		if (r == 0)
			polling = true;
		else if (errno == ETIMEDOUT)
			polling = workers->options.tick(workers->options.arg);
	}
}

static bool workers_are_connected(struct workers *workers)
{
	mutex_lock(&workers->lock);
	const bool connected = !workers->ending;
	mutex_unlock(&workers->lock);
	return connected;
}

/* Keeps serving after workers_stop(), for as long as the owner asks. */
static void workers_delay_stop(struct workers *workers)
{
	const struct workers_options *options = &workers->options;

	while (options->delays_stop && workers_are_connected(workers) &&
	       options->delays_stop(options->arg)) {
		(void)options->tick(options->arg);
		clock_sleep_ms(WORKERS_DELAY_MS);
	}
}

static void *drain_run(void *arg)
{
	struct workers *workers = arg;
	workers->options.drain(workers->options.arg);
	workers_notified(workers);
	return nullptr;
}

/* Ends all notifications. The drain is the last one, and has its own thread so that this one can time it out. */
static void workers_quiesce(struct workers *workers)
{
	pthread_t drain;

	mutex_lock(&workers->lock);
	workers->quiescing = true;
	bool draining = !workers->ending; /* otherwise the connection is gone */
	workers->notifying += draining ? 1 : 0;
	mutex_unlock(&workers->lock);
	if (draining && pthread_create(&drain, nullptr, drain_run, workers) != 0) {
		draining = false;
		(void)drain_run(workers);
	}
	/* Give its writes a chance before ENDING cancels what they may wait for. */
	(void)await_notifications(workers, WORKERS_DRAIN_S);
	if (workers->options.ending)
		workers->options.ending(workers->options.arg);
	if (!await_notifications(workers, WORKERS_NOTIFY_S) && workers->options.stuck)
		workers->options.stuck(workers->options.arg);
	if (draining)
		pthread_join(drain, nullptr);
}

static void workers_wait(struct workers *workers)
{
	workers_watch(workers);
	workers_delay_stop(workers);
	workers_quiesce(workers);

	mutex_lock(&workers->lock);
	workers_dismiss(workers);
	/* No thread starts once it is ending, so the list is complete. */
	struct worker *all = workers->all;
	workers->all = nullptr;
	mutex_unlock(&workers->lock);

	for (struct worker *worker = all; worker; worker = worker->next)
		pthread_cancel(worker->thread);
	for (struct worker *worker = all; worker; worker = worker->next)
		pthread_join(worker->thread, nullptr);
	standby_stop(workers->standby);
	while (all) {
		struct worker *worker = all;
		all = worker->next;
		worker_free_buffers(worker);
		sem_destroy(&worker->wake);
		free(worker);
	}
	workers->threads = 0;
	workers->is_standby_armed = false;
	workers->listening = 0;
	workers->large_blocked = 0;
	workers->large_late = 0;
	workers->waiting_size = 0;
}

int workers_run(struct workers *workers, const struct connection *connection)
{
	workers->connection = *connection;

	int r = standby_start(fuse_session_fd(connection->session), workers_on_unread_request,
			      workers, &workers->standby);
	if (r < 0)
		return r;
	mutex_lock(&workers->lock);
	for (unsigned i = 0; i < workers->options.listeners && r == 0; i++)
		r = workers_add(workers);
	bool started = workers->listening > 0;
	mutex_unlock(&workers->lock);

	if (!started) {
		standby_stop(workers->standby);
		return r;
	}
	workers_wait(workers);
	return workers->result;
}
