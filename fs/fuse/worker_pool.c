/* The threads that read and serve FUSE requests; worker_pool.h shows their states. */
#include "fs/fuse/worker_pool.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/clock.h"
#include "base/cond.h"
#include "base/invariant.h"
#include "base/waiting.h"
#include "fs/fuse/protocol.h"
#include "fs/fuse/standby.h"
#include "fs/fuse/version.h"

enum {
	WORKERS_STACK_SIZE = 256 << 10,
	WORKERS_IDLE_KEEP_S = 1,   /* how long an idle thread keeps its buffers */
	WORKERS_IDLE_KEEP_MAX = 8, /* how many of them do */
	SCRATCH_ALIGNMENT = 4096,  /* for O_DIRECT */
	WORKERS_EAGER_COUNT = 64,  /* immediate replacements after the standby was needed */
	WORKERS_LARGE_SIZE = 64 << 10,
	WORKERS_LARGE_MAX = 8,                /* blocked workers with larger buffers */
	WORKERS_WAITING_SIZE_MAX = 256 << 20, /* bytes in the large requests of waiting workers */
	WORKERS_NOTIFY_S = 10,                /* how long notifications may delay shutdown */
	WORKERS_DRAIN_S = 1,    /* how long they run before their waits are cancelled */
	WORKERS_DELAY_MS = 10,  /* between two calls of delays_stop */
	WORKERS_POSTPONE_S = 1, /* how long a request waits for them in order to be postponed */
};

/* One thread. Fields are private to it, unless they name the pool's lock. */
struct worker {
	struct workers *workers;
	pthread_t thread;
	struct fuse_buf request;
	const void *served; /* the current request; NULL once freed */
	void *scratch;
	size_t scratch_size;
	bool is_large;         /* its operation uses more than WORKERS_LARGE_SIZE of its buffers */
	bool is_large_blocked; /* counted in workers.large_blocked */
	bool is_large_late;    /* counted in workers.large_late */
	bool is_waiting;       /* its operation has called workers_wait_long() */
	size_t large_size;     /* of its request, if that is large; otherwise 0 */
	bool listening;        /* counted in workers.listening */
	struct worker *next;   /* pool's lock */
	struct worker *next_idle; /* pool's lock */
	sem_t wake;               /* wakes an idle worker, to listen or to exit */
};

/* A request to be served in the next run. The number of blocked callers bounds the list. */
struct postponed {
	struct postponed *next;
	size_t size;
	uint64_t bytes[];
};

struct workers {
	struct workers_options options;
	struct fuse_session *session;
	atomic_bool ended; /* the run has to end */
	sem_t wake;        /* posted when ENDED is set, and by workers_poll() */
	/* See worker_spin(). */
	atomic_bool spinning;
	atomic_bool in_burst;    /* the last request came soon after the one before was answered */
	atomic_uint spin_misses; /* consecutive spins that timed out just before a request came */
	atomic_int_least64_t spin_from_ns; /* spinning is suspended until then */
	atomic_bool is_ready;
	atomic_bool repeats; /* requests of the last run are left */

	pthread_mutex_t lock;  /* a leaf */
	struct worker *all;    /* all that were started; lock */
	struct worker *idle;   /* those with buffers first, the most recently used in front; lock */
	unsigned idle_keeping; /* idle workers with buffers; lock */
	unsigned threads;      /* lock */
	unsigned large_blocked; /* lock */
	unsigned large_late;    /* workers that took a large buffer after blocking; lock */
	size_t waiting_size;    /* the sum of large_size over the waiting workers; lock */
	pthread_cond_t large_freed;
	unsigned listening;      /* lock */
	struct standby *standby; /* exists during a run */
	bool is_standby_armed;   /* only while LISTENING is 0; lock */
	unsigned eager;          /* replacements left that bypass the standby; lock */
	unsigned notifying;      /* notifications in progress; lock */
	pthread_cond_t notified;
	bool quiescing;              /* no new notification may start; lock */
	bool ending;                 /* lock */
	int result;                  /* lock */
	struct postponed *postponed; /* lock */
};

/* libfuse passes no per-thread context to operations. */
static _Thread_local struct worker *worker_self;

int workers_new(const struct workers_options *options, struct workers **ret)
{
	struct workers *workers = calloc(1, sizeof(*workers));
	if (!workers)
		return -ENOMEM;
	workers->options = *options;
	pthread_mutex_init(&workers->lock, NULL);
	pthread_cond_init(&workers->large_freed, NULL);
	pthread_cond_init(&workers->notified, NULL);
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
	pthread_mutex_destroy(&workers->lock);
	free(workers);
}

void workers_stop(struct workers *workers)
{
	atomic_store(&workers->ended, true);
	(void)sem_post(&workers->wake);
}

bool workers_are_stopping(const struct workers *workers)
{
	return atomic_load(&workers->ended);
}

void workers_resume(struct workers *workers)
{
	pthread_mutex_lock(&workers->lock);
	workers->quiescing = workers->ending = false;
	atomic_store(&workers->repeats, workers->postponed != NULL);
	pthread_mutex_unlock(&workers->lock);
	atomic_store(&workers->ended, false);
	atomic_store(&workers->is_ready, false);
	atomic_store(&workers->spinning, false);
}

void workers_poll(struct workers *workers)
{
	(void)sem_post(&workers->wake);
}

/* Lock held. Wakes all waiting workers so that they exit. */
static void workers_dismiss(struct workers *workers)
{
	workers->ending = true;
	(void)pthread_cond_broadcast(&workers->large_freed);
	for (struct worker *worker = workers->idle; worker; worker = worker->next_idle)
		(void)sem_post(&worker->wake);
	workers->idle = NULL;
}

static void workers_end(struct workers *workers, int result)
{
	pthread_mutex_lock(&workers->lock);
	if (!workers->ending)
		workers->result = result;
	workers_dismiss(workers);
	pthread_mutex_unlock(&workers->lock);
	workers_stop(workers);
}

static void worker_free_buffers(struct worker *worker)
{
	free(worker->request.mem);
	worker->request.mem = NULL;
	worker->served = NULL;
	free(worker->scratch);
	worker->scratch = NULL;
	worker->scratch_size = 0;
}

/*
 * Sleeps until woken. Frees the buffers first, or after a delay if KEEPS, so that a burst leaves no
 * memory behind.
 */
static void worker_idle(struct worker *worker, bool keeps)
{
	const struct timespec until = cond_deadline(keeps ? WORKERS_IDLE_KEEP_S * 1000 : 0);
	int r;
	while ((r = sem_clockwait(&worker->wake, CLOCK_MONOTONIC, &until)) < 0 && errno == EINTR)
		;
	if (keeps) {
		pthread_mutex_lock(&worker->workers->lock);
		worker->workers->idle_keeping--;
		pthread_mutex_unlock(&worker->workers->lock);
	}
	if (r == 0)
		return;
	worker_free_buffers(worker);
	while (sem_wait(&worker->wake) < 0 && errno == EINTR)
		;
}

/* Lock held. Lets another worker block with a large buffer. */
static void worker_leave_large(struct worker *worker)
{
	struct workers *workers = worker->workers;

	if (worker->is_large_blocked)
		workers->large_blocked--;
	worker->is_large_blocked = false;
	if (worker->is_large_late) {
		workers->large_late--;
		(void)pthread_cond_signal(&workers->large_freed);
	}
	worker->is_large_late = false;
}

/* Lock held. Counts a new listener, which relieves the standby. */
static void workers_count_listener(struct workers *workers)
{
	workers->listening++;
	if (workers->is_standby_armed)
		standby_disarm(workers->standby);
	workers->is_standby_armed = false;
}

/* Waits until a listener is needed, and becomes one. Returns false at shutdown. */
static bool worker_join(struct worker *worker)
{
	struct workers *workers = worker->workers;

	pthread_mutex_lock(&workers->lock);
	bool ending = workers->ending;
	bool vacant = workers->listening < workers->options.listeners;
	bool keeps = !ending && !vacant && workers->idle_keeping < WORKERS_IDLE_KEEP_MAX;
	worker_leave_large(worker);
	if (worker->is_waiting)
		workers->waiting_size -= worker->large_size;
	worker->is_waiting = false;
	if (!ending && vacant) {
		workers_count_listener(workers);
	} else if (!ending) {
		/* Workers without buffers are woken last. */
		struct worker **at = &workers->idle;
		while (*at && !keeps)
			at = &(*at)->next_idle;
		worker->next_idle = *at;
		*at = worker;
		workers->idle_keeping += keeps;
	}
	pthread_mutex_unlock(&workers->lock);
	if (!ending && !vacant) {
		/* The thread that wakes this worker counts it as a listener. */
		worker_idle(worker, keeps);
		pthread_mutex_lock(&workers->lock);
		ending = workers->ending;
		pthread_mutex_unlock(&workers->lock);
	}
	worker->listening = !ending;
	return !ending;
}

static int64_t now_ns(void)
{
	struct timespec now;
	clock_gettime(CLOCK_MONOTONIC, &now);
	return (int64_t)now.tv_sec * 1000000000 + now.tv_nsec;
}

/*
 * Waking a thread on another CPU takes longer than serving most requests. So during a burst one
 * worker spins for the next request, for at most spin_us. On a busy machine that steals the CPU,
 * perhaps from the caller. Spinning therefore pauses for SPIN_PAUSE_NS if the worker was preempted,
 * or if SPIN_MISSES_MAX times in a row the request came just after the worker went to sleep.
 */
enum { SPIN_PAUSE_NS = 1000000000, SPIN_PREEMPTED_NS = 500000, SPIN_MISSES_MAX = 8 };

/* Spins from SINCE_NS on. Returns true on timeout. */
static bool worker_spin(struct worker *worker, int64_t since_ns)
{
	struct workers *workers = worker->workers;
	struct pollfd device = {.fd = fuse_session_fd(workers->session), .events = POLLIN};
	const int64_t end_ns = since_ns + (int64_t)workers->options.spin_us * 1000;

	for (int64_t before_ns = since_ns;;) {
		bool found = poll(&device, 1, 0) != 0;
		int64_t ns = now_ns();
		if (ns - before_ns > SPIN_PREEMPTED_NS)
			atomic_store(&workers->spin_from_ns, ns + SPIN_PAUSE_NS);
		if (found || ns >= end_ns)
			return !found;
		before_ns = ns;
	}
}

/*
 * Marks frames that a cancelled thread never returns from. AddressSanitizer would leave their stack
 * poisoned.
 */
#define CANCELLED_FRAME __attribute__((no_sanitize("address")))

/* The only cancellation point of a worker. */
CANCELLED_FRAME static int worker_receive(struct worker *worker)
{
	int state;
	pthread_setcancelstate(PTHREAD_CANCEL_ENABLE, &state);
	int r = fuse_session_receive_buf(worker->workers->session, &worker->request);
	pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);
	return r;
}

/* The next request, as worker_receive() returns it. */
CANCELLED_FRAME static int worker_await(struct worker *worker)
{
	struct workers *workers = worker->workers;
	const int64_t spin_ns = (int64_t)workers->options.spin_us * 1000;
	bool missed = false;

	if (spin_ns == 0)
		return worker_receive(worker);
	int64_t free_ns = now_ns();
	if (atomic_load(&workers->in_burst) && free_ns >= atomic_load(&workers->spin_from_ns) &&
	    !atomic_exchange(&workers->spinning, true)) {
		missed = worker_spin(worker, free_ns);
		if (!missed)
			atomic_store(&workers->spin_misses, 0);
		atomic_store(&workers->spinning, false);
	}
	int64_t slept_ns = now_ns();
	int r = worker_receive(worker);
	int64_t ns = now_ns();
	atomic_store(&workers->in_burst, ns - free_ns < 3 * spin_ns);
	if (missed && ns - slept_ns < spin_ns &&
	    atomic_fetch_add(&workers->spin_misses, 1) + 1 >= SPIN_MISSES_MAX)
		atomic_store(&workers->spin_from_ns, ns + SPIN_PAUSE_NS);
	return r;
}

/* Serves a request that the last run has postponed. False: none is left. */
static bool worker_repeat(struct worker *worker)
{
	struct workers *workers = worker->workers;

	pthread_mutex_lock(&workers->lock);
	struct postponed *request = atomic_load(&workers->ended) ? NULL : workers->postponed;
	if (request)
		workers->postponed = request->next;
	else
		atomic_store(&workers->repeats, false);
	pthread_mutex_unlock(&workers->lock);
	if (!request)
		return false;
	const struct fuse_buf buf = {.mem = request->bytes, .size = request->size};
	worker->is_large = false;
	worker->large_size = 0;
	worker->served = request->bytes;
	fuse_session_process_buf(workers->session, &buf);
	free(request);
	return true;
}

CANCELLED_FRAME static void *worker_run(void *arg)
{
	struct worker *worker = arg;
	struct workers *workers = worker->workers;
	int state;

	worker_self = worker;
	pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);

	while (worker->listening || worker_join(worker)) {
		workers_observe_waits();
		if (atomic_load(&workers->repeats) && worker_repeat(worker))
			continue;
		int r = worker_await(worker);
		if (r == -EINTR || r == -EAGAIN)
			continue;
		if (r <= 0 || fuse_session_exited(workers->session)) {
			/* Unmounted: 0, ENODEV, or ECONNABORTED in the middle of a request. */
			bool unmounted = r == -ENODEV || r == -ECONNABORTED || r > 0;
			workers_end(workers, unmounted ? 0 : r);
			break;
		}
		worker->is_large = r > WORKERS_LARGE_SIZE;
		worker->large_size = worker->is_large ? (size_t)r : 0;
		worker->served = worker->request.mem;
		fuse_session_process_buf(workers->session, &worker->request);
		if (!atomic_load(&workers->is_ready) && !atomic_exchange(&workers->is_ready, true))
			workers->options.ready(workers->options.arg);
	}
	return NULL;
}

/* Lock held. Starts a listening worker. On failure the pool continues at its current size. */
static int workers_add(struct workers *workers)
{
	if (workers->threads >= WORKERS_THREADS_MAX)
		return -EAGAIN;
	struct worker *worker = calloc(1, sizeof(*worker));
	if (!worker)
		return -ENOMEM;
	worker->workers = workers;
	worker->listening = true;
	sem_init(&worker->wake, 0, 0);

	pthread_attr_t attr;
	pthread_attr_init(&attr);
	pthread_attr_setstacksize(&attr, WORKERS_STACK_SIZE);
	int r = -pthread_create(&worker->thread, &attr, worker_run, worker);
	pthread_attr_destroy(&attr);
	if (r < 0) {
		sem_destroy(&worker->wake);
		free(worker);
		return r;
	}
	worker->next = workers->all;
	workers->all = worker;
	workers->threads++;
	workers_count_listener(workers);
	return 0;
}

/* Lock held, and released here. Wakes or starts a worker if none is listening. */
static void workers_replace_and_unlock(struct workers *workers)
{
	struct worker *wake = NULL;

	if (workers->listening == 0 && !workers->ending) {
		wake = workers->idle;
		if (wake) {
			workers->idle = wake->next_idle;
			workers_count_listener(workers);
		} else {
			(void)workers_add(workers);
		}
	}
	pthread_mutex_unlock(&workers->lock);
	if (wake)
		(void)sem_post(&wake->wake);
}

/* The standby has seen a request. Callers overlap, so the next replacements will be needed too. */
static void on_unread_request(void *arg)
{
	struct workers *workers = arg;

	pthread_mutex_lock(&workers->lock);
	workers->eager = WORKERS_EAGER_COUNT;
	workers_replace_and_unlock(workers);
}

/* Lock held. Leaves the replacement of the last listener to the standby, if that is likely to pay. */
static bool workers_defer_replacement(struct workers *workers)
{
	/* The standby cannot see postponed requests. */
	if (workers->listening > 0 || atomic_load(&workers->repeats))
		return false;
	if (workers->eager > 0) {
		workers->eager--;
		return false;
	}
	workers->is_standby_armed = standby_arm(workers->standby) == 0;
	return workers->is_standby_armed;
}

void workers_block(void)
{
	struct worker *worker = worker_self;
	if (!worker || !worker->listening)
		return;

	struct workers *workers = worker->workers;
	pthread_mutex_lock(&workers->lock);
	const bool counts = worker->is_large && !worker->is_waiting;
	if (counts && workers->large_blocked >= WORKERS_LARGE_MAX) {
		/* Block without a replacement, so that further requests stay in the kernel. */
		pthread_mutex_unlock(&workers->lock);
		return;
	}
	worker->is_large_blocked = counts;
	workers->large_blocked += counts ? 1 : 0;
	worker->listening = false;
	workers->listening--;
	if (workers_defer_replacement(workers))
		pthread_mutex_unlock(&workers->lock);
	else
		workers_replace_and_unlock(workers);
}

void workers_unblock(void)
{
	struct worker *worker = worker_self;
	if (!worker || worker->listening || worker->is_waiting)
		return;
	/* The reply to a large read takes long to copy. */
	if (worker->is_large_late || (worker->is_large && worker->large_size == 0))
		return;

	struct workers *workers = worker->workers;
	pthread_mutex_lock(&workers->lock);
	if (workers->is_standby_armed && !workers->ending) {
		worker_leave_large(worker);
		workers_count_listener(workers);
		worker->listening = true;
	}
	pthread_mutex_unlock(&workers->lock);
}

void workers_wait_long(void)
{
	struct worker *worker = worker_self;
	if (!worker || worker->is_waiting)
		return;

	struct workers *workers = worker->workers;
	pthread_mutex_lock(&workers->lock);
	/* Only a write counts. The buffer of a read takes no memory until the bytes arrive. */
	worker->is_waiting = workers->waiting_size + worker->large_size <= WORKERS_WAITING_SIZE_MAX;
	if (worker->is_waiting) {
		workers->waiting_size += worker->large_size;
		worker_leave_large(worker);
	}
	pthread_mutex_unlock(&workers->lock);
	workers_block();
}

static void begin_wait(void *arg)
{
	(void)arg;
	workers_wait_long();
}

void workers_observe_waits(void)
{
	static const struct waiting_observer observer = {.begin = begin_wait};
	waiting_observe(&observer, NULL);
}

const void *workers_request(void)
{
	return worker_self->served;
}

void workers_drop_buffers(void)
{
	struct worker *worker = worker_self;
	if (!worker || !worker->is_large)
		return;
	worker_free_buffers(worker);
	pthread_mutex_lock(&worker->workers->lock);
	if (worker->is_large_blocked)
		worker->workers->large_blocked--;
	worker->is_large_blocked = false;
	if (worker->is_waiting)
		worker->workers->waiting_size -= worker->large_size;
	pthread_mutex_unlock(&worker->workers->lock);
	worker->large_size = 0;
	worker->is_large = false;
}

/* Waits until this blocked worker may allocate a large buffer. */
static void worker_enter_large(struct worker *worker)
{
	struct workers *workers = worker->workers;
	if (worker->is_large_late || worker->is_large_blocked)
		return;
	pthread_mutex_lock(&workers->lock);
	while (workers->large_late >= WORKERS_LARGE_MAX && !workers->ending)
		pthread_cond_wait(&workers->large_freed, &workers->lock);
	workers->large_late++;
	worker->is_large_late = true;
	pthread_mutex_unlock(&workers->lock);
}

void *workers_scratch(size_t size)
{
	struct worker *worker = worker_self;
	invariant(worker);
	if (size > WORKERS_LARGE_SIZE && worker->listening)
		worker->is_large = true;
	else if (size > WORKERS_LARGE_SIZE)
		worker_enter_large(worker);
	else
		size = WORKERS_LARGE_SIZE;
	if (size > worker->scratch_size) {
		free(worker->scratch);
		worker->scratch = aligned_alloc(SCRATCH_ALIGNMENT, (size + SCRATCH_ALIGNMENT - 1) /
									   SCRATCH_ALIGNMENT *
									   SCRATCH_ALIGNMENT);
		worker->scratch_size = worker->scratch ? size : 0;
	}
	return worker->scratch;
}

bool workers_notify(struct workers *workers)
{
	pthread_mutex_lock(&workers->lock);
	bool may = !workers->quiescing;
	workers->notifying += may ? 1 : 0;
	pthread_mutex_unlock(&workers->lock);
	return may;
}

void workers_notified(struct workers *workers)
{
	pthread_mutex_lock(&workers->lock);
	if (--workers->notifying == 0)
		(void)pthread_cond_broadcast(&workers->notified);
	pthread_mutex_unlock(&workers->lock);
}

/* Waits for all notifications to return. Returns false on timeout. */
static bool await_notifications(struct workers *workers, unsigned seconds)
{
	const struct timespec until = cond_deadline((uint64_t)seconds * 1000);
	int r = 0;

	pthread_mutex_lock(&workers->lock);
	while (workers->notifying > 0 && r == 0)
		r = pthread_cond_clockwait(&workers->notified, &workers->lock, CLOCK_MONOTONIC,
					   &until);
	bool done = workers->notifying == 0;
	pthread_mutex_unlock(&workers->lock);
	return done;
}

bool workers_can_postpone(void)
{
	const struct worker *worker = worker_self;

	if (!worker || !worker->served || protocol_repeatable(worker->served) == 0)
		return false;
	pthread_mutex_lock(&worker->workers->lock);
	const bool quiescing = worker->workers->quiescing;
	pthread_mutex_unlock(&worker->workers->lock);
	/*
	 * A pending notification may be waiting for a page or directory that this request has
	 * locked.
	 */
	return quiescing && await_notifications(worker->workers, WORKERS_POSTPONE_S);
}

int workers_postpone(void)
{
	struct workers *workers = worker_self->workers;
	const size_t size = protocol_repeatable(worker_self->served);
	struct postponed *request = malloc(sizeof(*request) + size);

	if (!request)
		return -ENOMEM;
	request->size = size;
	memcpy(request->bytes, worker_self->served, size);
	pthread_mutex_lock(&workers->lock);
	request->next = workers->postponed;
	workers->postponed = request;
	pthread_mutex_unlock(&workers->lock);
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
	pthread_mutex_lock(&workers->lock);
	const bool connected = !workers->ending;
	pthread_mutex_unlock(&workers->lock);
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
	return NULL;
}

/* Ends all notifications. The drain is the last one, and has its own thread so that this one can time it out. */
static void workers_quiesce(struct workers *workers)
{
	pthread_t drain;

	pthread_mutex_lock(&workers->lock);
	workers->quiescing = true;
	bool draining = !workers->ending; /* otherwise the connection is gone */
	workers->notifying += draining ? 1 : 0;
	pthread_mutex_unlock(&workers->lock);
	if (draining && pthread_create(&drain, NULL, drain_run, workers) != 0) {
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
		pthread_join(drain, NULL);
}

static void workers_wait(struct workers *workers)
{
	workers_watch(workers);
	workers_delay_stop(workers);
	workers_quiesce(workers);

	pthread_mutex_lock(&workers->lock);
	workers_dismiss(workers);
	/* No thread starts once it is ending, so the list is complete. */
	struct worker *all = workers->all;
	workers->all = NULL;
	pthread_mutex_unlock(&workers->lock);

	for (struct worker *worker = all; worker; worker = worker->next)
		pthread_cancel(worker->thread);
	for (struct worker *worker = all; worker; worker = worker->next)
		pthread_join(worker->thread, NULL);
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

int workers_run(struct workers *workers, struct fuse_session *session)
{
	workers->session = session;

	int r = standby_start(fuse_session_fd(session), on_unread_request, workers,
			      &workers->standby);
	if (r < 0)
		return r;
	pthread_mutex_lock(&workers->lock);
	for (unsigned i = 0; i < workers->options.listeners && r == 0; i++)
		r = workers_add(workers);
	bool started = workers->listening > 0;
	pthread_mutex_unlock(&workers->lock);

	if (!started) {
		standby_stop(workers->standby);
		return r;
	}
	workers_wait(workers);
	return workers->result;
}
