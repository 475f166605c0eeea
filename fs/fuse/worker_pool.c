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

#include "base/cond.h"
#include "base/invariant.h"
#include "fs/fuse/protocol.h"
#include "fs/fuse/version.h"

enum {
	WORKERS_STACK_SIZE = 256 << 10,
	WORKERS_IDLE_KEEP_S = 1,   /* how long an idle thread keeps its buffers */
	WORKERS_IDLE_KEEP_MAX = 8, /* how many of them do */
	SCRATCH_ALIGNMENT = 4096,  /* so that the disk can write there itself */
	WORKERS_LARGE_SIZE = 64 << 10,
	WORKERS_LARGE_MAX =
		8, /* threads with more than that in their buffers that are away at once */
	WORKERS_TELL_S = 10,    /* how long the kernel may take, at the end, for what it is told */
	WORKERS_DRAIN_S = 1,    /* how long they run before their waits are cancelled */
	WORKERS_POSTPONE_S = 1, /* how long a request waits for that before it gives up */
};

/* One thread. Its fields are its own, but for what names the crew's lock. */
struct hand {
	struct workers *workers;
	pthread_t thread;
	struct fuse_buf request;
	const void *served; /* the request of its operation; NULL: it was freed */
	void *scratch;
	size_t scratch_size;
	bool is_large;          /* its operation uses more than WORKERS_LARGE_SIZE of its buffers */
	bool is_large_away;     /* and is counted in crew->large_away */
	bool is_large_late;     /* and is counted in crew->large_late */
	bool receiving;         /* counted in crew->receiving */
	struct hand *next;      /* crew's lock */
	struct hand *next_idle; /* crew's lock */
	sem_t called; /* posted when it is taken from the idle ones, as a receiver or for the end */
};

/* A request that the end of a run has cancelled. Each has a caller that waits in the kernel, which bounds them. */
struct postponed {
	struct postponed *next;
	size_t size;
	uint64_t bytes[];
};

struct workers {
	struct workers_options options;
	struct fuse_session *session;
	atomic_bool ended; /* there is a reason to end */
	sem_t called;      /* posted when there is, and by workers_poll() */
	/* See hand_spin(). */
	atomic_bool spinning;
	atomic_bool in_burst; /* the last request came soon after the one before was answered */
	atomic_uint spins_in_vain;         /* in a row, and then the request came at once */
	atomic_int_least64_t spin_from_ns; /* nobody polls before */
	atomic_bool is_ready;
	atomic_bool repeats; /* requests of the last run are left */

	pthread_mutex_t lock;  /* a leaf */
	struct hand *hands;    /* all that were started; lock */
	struct hand *idle;     /* first who has buffers, and of those who worked last. lock */
	unsigned idle_keeping; /* of them, who has buffers; lock */
	unsigned threads;      /* lock */
	unsigned large_away;   /* lock */
	unsigned large_late;   /* that asked for their buffer after they had left; lock */
	pthread_cond_t large_late_less;
	unsigned receiving; /* lock */
	unsigned telling;   /* threads that tell the kernel something; lock */
	pthread_cond_t told;
	bool leaving;                /* nobody begins to; lock */
	bool ending;                 /* lock */
	int result;                  /* lock */
	struct postponed *postponed; /* lock */
};

/* libfuse hands no context to operations that could lead to their thread. */
static _Thread_local struct hand *hand_self;

int workers_new(const struct workers_options *options, struct workers **ret)
{
	struct workers *workers = calloc(1, sizeof(*workers));
	if (!workers)
		return -ENOMEM;
	workers->options = *options;
	pthread_mutex_init(&workers->lock, NULL);
	pthread_cond_init(&workers->large_late_less, NULL);
	pthread_cond_init(&workers->told, NULL);
	sem_init(&workers->called, 0, 0);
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
	sem_destroy(&workers->called);
	pthread_cond_destroy(&workers->large_late_less);
	pthread_cond_destroy(&workers->told);
	pthread_mutex_destroy(&workers->lock);
	free(workers);
}

void workers_stop(struct workers *workers)
{
	atomic_store(&workers->ended, true);
	(void)sem_post(&workers->called);
}

void workers_resume(struct workers *workers)
{
	pthread_mutex_lock(&workers->lock);
	workers->leaving = workers->ending = false;
	atomic_store(&workers->repeats, workers->postponed != NULL);
	pthread_mutex_unlock(&workers->lock);
	atomic_store(&workers->ended, false);
	atomic_store(&workers->is_ready, false);
	atomic_store(&workers->spinning, false);
}

void workers_poll(struct workers *workers)
{
	(void)sem_post(&workers->called);
}

/* With the lock held: nobody waits for a place any more. */
static void workers_dismiss(struct workers *workers)
{
	workers->ending = true;
	(void)pthread_cond_broadcast(&workers->large_late_less);
	for (struct hand *hand = workers->idle; hand; hand = hand->next_idle)
		(void)sem_post(&hand->called);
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

static void hand_free_buffers(struct hand *hand)
{
	free(hand->request.mem);
	hand->request.mem = NULL;
	hand->served = NULL;
	free(hand->scratch);
	hand->scratch = NULL;
	hand->scratch_size = 0;
}

/*
 * A burst must not leave its buffers behind: few idle threads keep them, and not for long. KEEPS: it is
 * counted among those.
 */
static void hand_idle(struct hand *hand, bool keeps)
{
	const struct timespec until = cond_deadline(keeps ? WORKERS_IDLE_KEEP_S * 1000 : 0);
	int r;
	while ((r = sem_clockwait(&hand->called, CLOCK_MONOTONIC, &until)) < 0 && errno == EINTR)
		;
	if (keeps) {
		pthread_mutex_lock(&hand->workers->lock);
		hand->workers->idle_keeping--;
		pthread_mutex_unlock(&hand->workers->lock);
	}
	if (r == 0)
		return;
	hand_free_buffers(hand);
	while (sem_wait(&hand->called) < 0 && errno == EINTR)
		;
}

/* Waits until there is a place among the receivers and takes it. False: the end. */
static bool hand_join(struct hand *hand)
{
	struct workers *workers = hand->workers;

	pthread_mutex_lock(&workers->lock);
	bool ending = workers->ending;
	bool vacant = workers->receiving < workers->options.receivers;
	bool keeps = !ending && !vacant && workers->idle_keeping < WORKERS_IDLE_KEEP_MAX;
	if (hand->is_large_away)
		workers->large_away--;
	hand->is_large_away = false;
	if (hand->is_large_late) {
		workers->large_late--;
		(void)pthread_cond_signal(&workers->large_late_less);
	}
	hand->is_large_late = false;
	if (!ending && vacant) {
		workers->receiving++;
	} else if (!ending) {
		/* Whoever frees its buffers is called last. */
		struct hand **at = &workers->idle;
		while (*at && !keeps)
			at = &(*at)->next_idle;
		hand->next_idle = *at;
		*at = hand;
		workers->idle_keeping += keeps;
	}
	pthread_mutex_unlock(&workers->lock);
	if (!ending && !vacant) {
		/* Whoever calls it has counted it among the receivers. */
		hand_idle(hand, keeps);
		pthread_mutex_lock(&workers->lock);
		ending = workers->ending;
		pthread_mutex_unlock(&workers->lock);
	}
	hand->receiving = !ending;
	return !ending;
}

static int64_t now_ns(void)
{
	struct timespec now;
	clock_gettime(CLOCK_MONOTONIC, &now);
	return (int64_t)now.tv_sec * 1000000000 + now.tv_nsec;
}

/*
 * It takes longer to wake a thread on another processor than to serve most requests. So while requests follow each other,
 * one thread polls for the next one, for at most spin_us. On a busy machine that does harm, since somebody else needs the
 * processor, perhaps the caller himself. It shows at once: the thread was put aside while it polled, or the request came
 * as soon as it slept, SPIN_VAIN_MAX times in a row. Then nobody polls for SPIN_PAUSE_NS.
 */
enum { SPIN_PAUSE_NS = 1000000000, SPIN_ASIDE_NS = 500000, SPIN_VAIN_MAX = 8 };

/* Polls from SINCE_NS on. True: in vain. */
static bool hand_spin(struct hand *hand, int64_t since_ns)
{
	struct workers *workers = hand->workers;
	struct pollfd device = {.fd = fuse_session_fd(workers->session), .events = POLLIN};
	const int64_t end_ns = since_ns + (int64_t)workers->options.spin_us * 1000;

	for (int64_t before_ns = since_ns;;) {
		bool found = poll(&device, 1, 0) != 0;
		int64_t ns = now_ns();
		if (ns - before_ns > SPIN_ASIDE_NS)
			atomic_store(&workers->spin_from_ns, ns + SPIN_PAUSE_NS);
		if (found || ns >= end_ns)
			return !found;
		before_ns = ns;
	}
}

/*
 * The frames that a cancelled thread leaves without returning: a sanitizer would keep guarding
 * their variables while the thread ends on the same stack.
 */
#define CANCELLED_FRAME __attribute__((no_sanitize("address")))

/* The only place where the thread can be cancelled, and nothing is half done there. */
CANCELLED_FRAME static int hand_receive(struct hand *hand)
{
	int state;
	pthread_setcancelstate(PTHREAD_CANCEL_ENABLE, &state);
	int r = fuse_session_receive_buf(hand->workers->session, &hand->request);
	pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);
	return r;
}

/* The next request, as hand_receive() returns it. */
CANCELLED_FRAME static int hand_await(struct hand *hand)
{
	struct workers *workers = hand->workers;
	const int64_t spin_ns = (int64_t)workers->options.spin_us * 1000;
	bool in_vain = false;

	if (spin_ns == 0)
		return hand_receive(hand);
	int64_t free_ns = now_ns();
	if (atomic_load(&workers->in_burst) && free_ns >= atomic_load(&workers->spin_from_ns) &&
	    !atomic_exchange(&workers->spinning, true)) {
		in_vain = hand_spin(hand, free_ns);
		if (!in_vain)
			atomic_store(&workers->spins_in_vain, 0);
		atomic_store(&workers->spinning, false);
	}
	int64_t slept_ns = now_ns();
	int r = hand_receive(hand);
	int64_t ns = now_ns();
	atomic_store(&workers->in_burst, ns - free_ns < 3 * spin_ns);
	if (in_vain && ns - slept_ns < spin_ns &&
	    atomic_fetch_add(&workers->spins_in_vain, 1) + 1 >= SPIN_VAIN_MAX)
		atomic_store(&workers->spin_from_ns, ns + SPIN_PAUSE_NS);
	return r;
}

/* Serves a request that the last run has postponed. False: none is left. */
static bool hand_repeat(struct hand *hand)
{
	struct workers *workers = hand->workers;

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
	hand->is_large = false;
	hand->served = request->bytes;
	fuse_session_process_buf(workers->session, &buf);
	free(request);
	return true;
}

CANCELLED_FRAME static void *hand_run(void *arg)
{
	struct hand *hand = arg;
	struct workers *workers = hand->workers;
	int state;

	hand_self = hand;
	pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);

	while (hand->receiving || hand_join(hand)) {
		if (atomic_load(&workers->repeats) && hand_repeat(hand))
			continue;
		int r = hand_await(hand);
		if (r == -EINTR || r == -EAGAIN)
			continue;
		if (r <= 0 || fuse_session_exited(workers->session)) {
			/* Unmounted: 0, ENODEV, or ECONNABORTED in the middle of a request. */
			bool unmounted = r == -ENODEV || r == -ECONNABORTED || r > 0;
			workers_end(workers, unmounted ? 0 : r);
			break;
		}
		hand->is_large = r > WORKERS_LARGE_SIZE;
		hand->served = hand->request.mem;
		fuse_session_process_buf(workers->session, &hand->request);
		if (!atomic_load(&workers->is_ready) && !atomic_exchange(&workers->is_ready, true))
			workers->options.ready(workers->options.arg);
	}
	return NULL;
}

/* Adds a receiver, with the lock held. A crew that cannot grow goes on with what it has. */
static int workers_add(struct workers *workers)
{
	if (workers->threads >= WORKERS_THREADS_MAX)
		return -EAGAIN;
	struct hand *hand = calloc(1, sizeof(*hand));
	if (!hand)
		return -ENOMEM;
	hand->workers = workers;
	hand->receiving = true;
	sem_init(&hand->called, 0, 0);

	pthread_attr_t attr;
	pthread_attr_init(&attr);
	pthread_attr_setstacksize(&attr, WORKERS_STACK_SIZE);
	int r = -pthread_create(&hand->thread, &attr, hand_run, hand);
	pthread_attr_destroy(&attr);
	if (r < 0) {
		sem_destroy(&hand->called);
		free(hand);
		return r;
	}
	hand->next = workers->hands;
	workers->hands = hand;
	workers->threads++;
	workers->receiving++;
	return 0;
}

void workers_leave(void)
{
	struct hand *hand = hand_self;
	if (!hand || !hand->receiving)
		return;

	struct workers *workers = hand->workers;
	pthread_mutex_lock(&workers->lock);
	if (hand->is_large && workers->large_away >= WORKERS_LARGE_MAX) {
		/* It waits as a receiver: what does not fit into memory stays in the kernel. */
		pthread_mutex_unlock(&workers->lock);
		return;
	}
	hand->is_large_away = hand->is_large;
	workers->large_away += hand->is_large ? 1 : 0;
	hand->receiving = false;
	workers->receiving--;
	struct hand *called = NULL;
	if (workers->receiving == 0 && !workers->ending) {
		called = workers->idle;
		if (called) {
			workers->idle = called->next_idle;
			workers->receiving++;
		} else {
			(void)workers_add(workers);
		}
	}
	pthread_mutex_unlock(&workers->lock);
	if (called)
		(void)sem_post(&called->called);
}

const void *workers_request(void)
{
	return hand_self->served;
}

void workers_drop_buffers(void)
{
	struct hand *hand = hand_self;
	if (!hand || !hand->is_large)
		return;
	hand_free_buffers(hand);
	pthread_mutex_lock(&hand->workers->lock);
	if (hand->is_large_away)
		hand->workers->large_away--;
	hand->is_large_away = false;
	pthread_mutex_unlock(&hand->workers->lock);
	hand->is_large = false;
}

/* A hand that has left waits for its turn without a buffer, and without holding up others. */
static void hand_enter_large(struct hand *hand)
{
	struct workers *workers = hand->workers;
	if (hand->is_large_late || hand->is_large_away)
		return;
	pthread_mutex_lock(&workers->lock);
	while (workers->large_late >= WORKERS_LARGE_MAX && !workers->ending)
		pthread_cond_wait(&workers->large_late_less, &workers->lock);
	workers->large_late++;
	hand->is_large_late = true;
	pthread_mutex_unlock(&workers->lock);
}

void *workers_scratch(size_t size)
{
	struct hand *hand = hand_self;
	invariant(hand);
	if (size > WORKERS_LARGE_SIZE && hand->receiving)
		hand->is_large = true;
	else if (size > WORKERS_LARGE_SIZE)
		hand_enter_large(hand);
	else
		size = WORKERS_LARGE_SIZE;
	if (size > hand->scratch_size) {
		free(hand->scratch);
		hand->scratch = aligned_alloc(SCRATCH_ALIGNMENT, (size + SCRATCH_ALIGNMENT - 1) /
									 SCRATCH_ALIGNMENT *
									 SCRATCH_ALIGNMENT);
		hand->scratch_size = hand->scratch ? size : 0;
	}
	return hand->scratch;
}

bool workers_notify(struct workers *workers)
{
	pthread_mutex_lock(&workers->lock);
	bool may = !workers->leaving;
	workers->telling += may ? 1 : 0;
	pthread_mutex_unlock(&workers->lock);
	return may;
}

void workers_notified(struct workers *workers)
{
	pthread_mutex_lock(&workers->lock);
	if (--workers->telling == 0)
		(void)pthread_cond_broadcast(&workers->told);
	pthread_mutex_unlock(&workers->lock);
}

/* While the receivers still serve what the kernel may wait for. False: it takes too long. */
static bool workers_await_told(struct workers *workers, unsigned seconds)
{
	const struct timespec until = cond_deadline((uint64_t)seconds * 1000);
	int r = 0;

	pthread_mutex_lock(&workers->lock);
	while (workers->telling > 0 && r == 0)
		r = pthread_cond_clockwait(&workers->told, &workers->lock, CLOCK_MONOTONIC, &until);
	bool done = workers->telling == 0;
	pthread_mutex_unlock(&workers->lock);
	return done;
}

bool workers_can_postpone(void)
{
	const struct hand *hand = hand_self;

	if (!hand || !hand->served || protocol_repeatable(hand->served) == 0)
		return false;
	pthread_mutex_lock(&hand->workers->lock);
	const bool leaving = hand->workers->leaving;
	pthread_mutex_unlock(&hand->workers->lock);
	/* Who still tells the kernel something may wait for a page or a directory that this request holds. */
	return leaving && workers_await_told(hand->workers, WORKERS_POSTPONE_S);
}

int workers_postpone(void)
{
	struct workers *workers = hand_self->workers;
	const size_t size = protocol_repeatable(hand_self->served);
	struct postponed *request = malloc(sizeof(*request) + size);

	if (!request)
		return -ENOMEM;
	request->size = size;
	memcpy(request->bytes, hand_self->served, size);
	pthread_mutex_lock(&workers->lock);
	request->next = workers->postponed;
	workers->postponed = request;
	pthread_mutex_unlock(&workers->lock);
	return 0;
}

/* Returns when there is a reason to end. */
static void workers_watch(struct workers *workers)
{
	bool looking = false;

	while (!atomic_load(&workers->ended)) {
		struct timespec until = cond_deadline(workers->options.look_ms);
		int r = looking ? sem_clockwait(&workers->called, CLOCK_MONOTONIC, &until)
				: sem_wait(&workers->called);
		if (r == 0)
			looking = true;
		else if (errno == ETIMEDOUT)
			looking = workers->options.look(workers->options.arg);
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
	workers->leaving = true;
	bool draining = !workers->ending; /* otherwise the connection is gone */
	workers->telling += draining ? 1 : 0;
	pthread_mutex_unlock(&workers->lock);
	if (draining && pthread_create(&drain, NULL, drain_run, workers) != 0) {
		draining = false;
		(void)drain_run(workers);
	}
	/* Give its writes a chance before ENDING cancels what they may wait for. */
	(void)workers_await_told(workers, WORKERS_DRAIN_S);
	if (workers->options.ending)
		workers->options.ending(workers->options.arg);
	if (!workers_await_told(workers, WORKERS_TELL_S) && workers->options.stuck)
		workers->options.stuck(workers->options.arg);
	if (draining)
		pthread_join(drain, NULL);
}

static void workers_wait(struct workers *workers)
{
	workers_watch(workers);
	workers_quiesce(workers);

	pthread_mutex_lock(&workers->lock);
	workers_dismiss(workers);
	/* No thread starts once it is ending, so the list is complete. */
	struct hand *hands = workers->hands;
	workers->hands = NULL;
	pthread_mutex_unlock(&workers->lock);

	for (struct hand *hand = hands; hand; hand = hand->next)
		pthread_cancel(hand->thread);
	while (hands) {
		struct hand *hand = hands;
		hands = hand->next;
		pthread_join(hand->thread, NULL);
		hand_free_buffers(hand);
		sem_destroy(&hand->called);
		free(hand);
	}
	workers->threads = 0;
	workers->receiving = 0;
	workers->large_away = 0;
	workers->large_late = 0;
}

int workers_run(struct workers *workers, struct fuse_session *session)
{
	workers->session = session;

	int r = 0;
	pthread_mutex_lock(&workers->lock);
	for (unsigned i = 0; i < workers->options.receivers && r == 0; i++)
		r = workers_add(workers);
	bool started = workers->receiving > 0;
	pthread_mutex_unlock(&workers->lock);

	if (!started)
		return r;
	workers_wait(workers);
	return workers->result;
}
