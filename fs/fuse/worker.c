/* A thread that reads and serves FUSE requests; worker_pool.h shows its states. */
#include "fs/fuse/worker.h"

#include <errno.h>
#include <stdlib.h>

#include "base/cond.h"
#include "base/invariant.h"
#include "base/thread/waiting.h"
#include "fs/fuse/load.h"
#include "fs/fuse/protocol.h"
#include "fs/fuse/standby.h"

constexpr int WORKERS_STACK_SIZE = 256 << 10;
constexpr int WORKERS_IDLE_KEEP_S = 1;   /* how long an idle thread keeps its buffers */
constexpr int WORKERS_IDLE_KEEP_MAX = 8; /* how many of them do */
constexpr int SCRATCH_ALIGNMENT = 4096;  /* for O_DIRECT */
constexpr int WORKERS_EAGER_COUNT = 64;  /* immediate replacements after the standby was needed */
constexpr int WORKERS_LARGE_SIZE = 64 << 10;
constexpr int WORKERS_LARGE_MAX = 8; /* blocked workers with larger buffers */
constexpr int WORKERS_WAITING_SIZE_MAX = 256
					 << 20; /* bytes in the large requests of waiting workers */

/* libfuse passes no per-thread context to operations. */
static thread_local struct worker *worker_self;

struct worker *worker_current(void)
{
	return worker_self;
}

void workers_stop(struct workers *workers)
{
	atomic_store(&workers->ended, true);
	(void)sem_post(&workers->wake);
}

void workers_dismiss(struct workers *workers)
{
	mutex_assert_held(&workers->lock);
	workers->ending = true;
	(void)pthread_cond_broadcast(&workers->large_freed);
	for (struct worker *worker = workers->idle; worker; worker = worker->next_idle)
		(void)sem_post(&worker->wake);
	workers->idle = nullptr;
}

static void workers_end(struct workers *workers, int result)
{
	mutex_lock(&workers->lock);
	if (!workers->ending)
		workers->result = result;
	workers_dismiss(workers);
	mutex_unlock(&workers->lock);
	workers_stop(workers);
}

void worker_free_buffers(struct worker *worker)
{
	free(worker->request.mem);
	worker->request.mem = nullptr;
	worker->served = nullptr;
	free(worker->scratch);
	worker->scratch = nullptr;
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
		mutex_lock(&worker->workers->lock);
		worker->workers->idle_keeping--;
		mutex_unlock(&worker->workers->lock);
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
	mutex_assert_held(&workers->lock);
	workers->listening++;
	if (workers->is_standby_armed)
		standby_disarm(workers->standby);
	workers->is_standby_armed = false;
}

/* Lock held, and released here. Wakes or starts a worker if fewer than COUNT are listening. */
static void workers_fill_and_unlock(struct workers *workers, unsigned count)
{
	struct worker *wake = nullptr;

	mutex_assert_held(&workers->lock);
	if (workers->listening < count && !workers->ending) {
		wake = workers->idle;
		if (wake) {
			workers->idle = wake->next_idle;
			workers_count_listener(workers);
		} else {
			(void)workers_add(workers);
		}
	}
	mutex_unlock(&workers->lock);
	if (wake)
		(void)sem_post(&wake->wake);
}

/* A cluster member has none: its listeners wait in poll(2), where each request wakes them all. */
static unsigned workers_spares(const struct workers *workers)
{
	return callers_are_concurrent(&workers->callers) && !workers->connection.changes_role
		       ? workers->options.spares
		       : 0;
}

/* Between two requests of a listener: adds a spare listener, or ceases to be one. */
static void worker_adjust_spares(struct worker *worker)
{
	struct workers *workers = worker->workers;
	const unsigned spares = workers_spares(workers);
	const unsigned most = workers->options.listeners + spares;

	/* The other places stay vacant, so that a blocked worker can return without sleeping. */
	if (workers->listening < spares) {
		mutex_lock(&workers->lock);
		workers_fill_and_unlock(workers, spares);
	} else if (workers->listening > most) {
		mutex_lock(&workers->lock);
		worker->listening = workers->listening <= most;
		workers->listening -= worker->listening ? 0 : 1;
		mutex_unlock(&workers->lock);
	}
}

static void worker_end_sync(struct worker *worker)
{
	if (worker->is_syncing)
		callers_end_sync(&worker->workers->callers);
	worker->is_syncing = false;
}

/* Waits until a listener is needed, and becomes one. Returns false at shutdown. */
static bool worker_join(struct worker *worker)
{
	struct workers *workers = worker->workers;

	mutex_lock(&workers->lock);
	bool ending = workers->ending;
	bool vacant = workers->listening < workers->options.listeners + workers_spares(workers);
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
	mutex_unlock(&workers->lock);
	if (!ending && !vacant) {
		/* The thread that wakes this worker counts it as a listener. */
		worker_idle(worker, keeps);
		mutex_lock(&workers->lock);
		ending = workers->ending;
		mutex_unlock(&workers->lock);
	}
	worker->listening = !ending;
	return !ending;
}

/* The next request, as connection_receive() returns it. The only cancellation point of a worker. */
CANCELLED_FRAME static int worker_await(struct worker *worker)
{
	struct workers *workers = worker->workers;

	if (workers->spin.limit_ns == 0 || callers_are_concurrent(&workers->callers))
		return connection_receive(&workers->connection, &worker->request);
	const struct spin_wait wait =
		spin_begin(&workers->spin, fuse_session_fd(workers->connection.session));
	int r = connection_receive(&workers->connection, &worker->request);
	spin_end(&workers->spin, &wait);
	return r;
}

/* Serves a request that the last run has postponed. False: none is left. */
static bool worker_repeat(struct worker *worker)
{
	struct workers *workers = worker->workers;

	mutex_lock(&workers->lock);
	struct postponed *request = atomic_load(&workers->ended) ? nullptr : workers->postponed;
	if (request)
		workers->postponed = request->next;
	else
		atomic_store(&workers->repeats, false);
	mutex_unlock(&workers->lock);
	if (!request)
		return false;
	const struct fuse_buf buf = {.mem = request->bytes, .size = request->size};
	worker->is_large = false;
	worker->large_size = 0;
	worker->served = request->bytes;
	fuse_session_process_buf(workers->connection.session, &buf);
	if (workers->options.repeated)
		workers->options.repeated(workers->options.arg, protocol_unique(request->bytes));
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
	time_slice_shorten();

	while (worker->listening || worker_join(worker)) {
		workers_observe_waits();
		if (atomic_load(&workers->repeats) && worker_repeat(worker))
			continue;
		int r = worker_await(worker);
		if (r == -EAGAIN)
			continue;
		if (r <= 0) {
			workers_end(workers, r);
			break;
		}
		worker->is_large = r > WORKERS_LARGE_SIZE;
		worker->large_size = worker->is_large ? (size_t)r : 0;
		worker->served = worker->request.mem;
		if (workers->options.load)
			load_note(workers->options.load, worker->served);
		worker->is_syncing = callers_note(&workers->callers, worker->served);
		r = connection_serve(&workers->connection, &worker->request);
		worker_end_sync(worker);
		if (r < 0) {
			workers_end(workers, r);
			break;
		}
		if (!atomic_load(&workers->is_ready) && !atomic_exchange(&workers->is_ready, true))
			workers->options.ready(workers->options.arg);
		if (worker->listening)
			worker_adjust_spares(worker);
	}
	return nullptr;
}

int workers_add(struct workers *workers)
{
	mutex_assert_held(&workers->lock);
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

/* ---- Replacing a blocked worker -------------------------------------------------------------- */

void workers_on_unread_request(void *arg)
{
	struct workers *workers = arg;

	mutex_lock(&workers->lock);
	workers->eager = WORKERS_EAGER_COUNT;
	workers_fill_and_unlock(workers, 1);
}

/* Lock held. Leaves the replacement of the last listener to the standby, if that is likely to pay. */
static bool workers_defer_replacement(struct workers *workers)
{
	mutex_assert_held(&workers->lock);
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
	mutex_lock(&workers->lock);
	const bool counts = worker->is_large && !worker->is_waiting;
	if (counts && workers->large_blocked >= WORKERS_LARGE_MAX) {
		/* Block without a replacement, so that further requests stay in the kernel. */
		mutex_unlock(&workers->lock);
		return;
	}
	worker->is_large_blocked = counts;
	workers->large_blocked += counts ? 1 : 0;
	worker->listening = false;
	workers->listening--;
	if (workers_defer_replacement(workers))
		mutex_unlock(&workers->lock);
	else
		workers_fill_and_unlock(workers, 1);
}

void workers_unblock(void)
{
	struct worker *worker = worker_self;
	if (!worker)
		return;
	worker_end_sync(worker);
	if (worker->listening || worker->is_waiting)
		return;
	/* The reply to a large read takes long to copy. */
	if (worker->is_large_late || (worker->is_large && worker->large_size == 0))
		return;

	struct workers *workers = worker->workers;
	mutex_lock(&workers->lock);
	if (workers->is_standby_armed && !workers->ending) {
		worker_leave_large(worker);
		workers_count_listener(workers);
		worker->listening = true;
	}
	mutex_unlock(&workers->lock);
}

void workers_wait_long(void)
{
	struct worker *worker = worker_self;
	if (!worker || worker->is_waiting)
		return;

	struct workers *workers = worker->workers;
	mutex_lock(&workers->lock);
	/* Only a write counts. The buffer of a read takes no memory until the bytes arrive. */
	worker->is_waiting = workers->waiting_size + worker->large_size <= WORKERS_WAITING_SIZE_MAX;
	if (worker->is_waiting) {
		workers->waiting_size += worker->large_size;
		worker_leave_large(worker);
	}
	mutex_unlock(&workers->lock);
	workers_block();
}

static void begin_wait(void *)
{
	workers_wait_long();
}

void workers_observe_waits(void)
{
	static const struct waiting_observer observer = {.begin = begin_wait,
							 .for_disk = workers_block};
	waiting_observe(&observer, nullptr);
}

const void *workers_request(void)
{
	return worker_self->served;
}

/* ---- Buffers --------------------------------------------------------------------------------- */

void workers_drop_buffers(void)
{
	struct worker *worker = worker_self;
	if (!worker || !worker->is_large)
		return;
	worker_free_buffers(worker);
	mutex_lock(&worker->workers->lock);
	if (worker->is_large_blocked)
		worker->workers->large_blocked--;
	worker->is_large_blocked = false;
	if (worker->is_waiting)
		worker->workers->waiting_size -= worker->large_size;
	mutex_unlock(&worker->workers->lock);
	worker->large_size = 0;
	worker->is_large = false;
}

/* Waits until this blocked worker may allocate a large buffer. */
static void worker_enter_large(struct worker *worker)
{
	struct workers *workers = worker->workers;
	if (worker->is_large_late || worker->is_large_blocked)
		return;
	mutex_lock(&workers->lock);
	while (workers->large_late >= WORKERS_LARGE_MAX && !workers->ending)
		cond_wait(&workers->large_freed, &workers->lock);
	workers->large_late++;
	worker->is_large_late = true;
	mutex_unlock(&workers->lock);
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
