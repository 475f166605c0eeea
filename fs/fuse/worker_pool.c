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
	CREW_STACK_SIZE = 256 << 10,
	CREW_IDLE_KEEP_S = 1,     /* how long an idle thread keeps its buffers */
	CREW_IDLE_KEEP_MAX = 8,   /* how many of them do */
	SCRATCH_ALIGNMENT = 4096, /* so that the disk can write there itself */
	CREW_LARGE_SIZE = 64 << 10,
	CREW_LARGE_MAX = 8, /* threads with more than that in their buffers that are away at once */
	CREW_TELL_S = 10,   /* how long the kernel may take, at the end, for what it is told */
	CREW_POSTPONE_S = 1, /* how long a request waits for that before it gives up */
};

/* One thread. Its fields are its own, but for what names the crew's lock. */
struct hand {
	struct crew *crew;
	pthread_t thread;
	struct fuse_buf request;
	const void *served; /* the request of its operation; NULL: it was freed */
	void *scratch;
	size_t scratch_size;
	bool is_large;          /* its operation uses more than CREW_LARGE_SIZE of its buffers */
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

struct crew {
	struct crew_options options;
	struct fuse_session *session;
	atomic_bool ended; /* there is a reason to end */
	sem_t called;      /* posted when there is, and by crew_look() */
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

int crew_new(const struct crew_options *options, struct crew **ret)
{
	struct crew *crew = calloc(1, sizeof(*crew));
	if (!crew)
		return -ENOMEM;
	crew->options = *options;
	pthread_mutex_init(&crew->lock, NULL);
	pthread_cond_init(&crew->large_late_less, NULL);
	pthread_cond_init(&crew->told, NULL);
	sem_init(&crew->called, 0, 0);
	*ret = crew;
	return 0;
}

void crew_free(struct crew *crew)
{
	if (!crew)
		return;
	invariant(crew->threads == 0);
	for (struct postponed *request = crew->postponed, *next; request; request = next) {
		next = request->next;
		free(request);
	}
	sem_destroy(&crew->called);
	pthread_cond_destroy(&crew->large_late_less);
	pthread_cond_destroy(&crew->told);
	pthread_mutex_destroy(&crew->lock);
	free(crew);
}

void crew_stop(struct crew *crew)
{
	atomic_store(&crew->ended, true);
	(void)sem_post(&crew->called);
}

void crew_resume(struct crew *crew)
{
	pthread_mutex_lock(&crew->lock);
	crew->leaving = crew->ending = false;
	atomic_store(&crew->repeats, crew->postponed != NULL);
	pthread_mutex_unlock(&crew->lock);
	atomic_store(&crew->ended, false);
	atomic_store(&crew->is_ready, false);
	atomic_store(&crew->spinning, false);
}

void crew_look(struct crew *crew)
{
	(void)sem_post(&crew->called);
}

/* With the lock held: nobody waits for a place any more. */
static void crew_dismiss(struct crew *crew)
{
	crew->ending = true;
	(void)pthread_cond_broadcast(&crew->large_late_less);
	for (struct hand *hand = crew->idle; hand; hand = hand->next_idle)
		(void)sem_post(&hand->called);
	crew->idle = NULL;
}

static void crew_end(struct crew *crew, int result)
{
	pthread_mutex_lock(&crew->lock);
	if (!crew->ending)
		crew->result = result;
	crew_dismiss(crew);
	pthread_mutex_unlock(&crew->lock);
	crew_stop(crew);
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
	const struct timespec until = cond_deadline(keeps ? CREW_IDLE_KEEP_S * 1000 : 0);
	int r;
	while ((r = sem_clockwait(&hand->called, CLOCK_MONOTONIC, &until)) < 0 && errno == EINTR)
		;
	if (keeps) {
		pthread_mutex_lock(&hand->crew->lock);
		hand->crew->idle_keeping--;
		pthread_mutex_unlock(&hand->crew->lock);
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
	struct crew *crew = hand->crew;

	pthread_mutex_lock(&crew->lock);
	bool ending = crew->ending;
	bool vacant = crew->receiving < crew->options.receivers;
	bool keeps = !ending && !vacant && crew->idle_keeping < CREW_IDLE_KEEP_MAX;
	if (hand->is_large_away)
		crew->large_away--;
	hand->is_large_away = false;
	if (hand->is_large_late) {
		crew->large_late--;
		(void)pthread_cond_signal(&crew->large_late_less);
	}
	hand->is_large_late = false;
	if (!ending && vacant) {
		crew->receiving++;
	} else if (!ending) {
		/* Whoever frees its buffers is called last. */
		struct hand **at = &crew->idle;
		while (*at && !keeps)
			at = &(*at)->next_idle;
		hand->next_idle = *at;
		*at = hand;
		crew->idle_keeping += keeps;
	}
	pthread_mutex_unlock(&crew->lock);
	if (!ending && !vacant) {
		/* Whoever calls it has counted it among the receivers. */
		hand_idle(hand, keeps);
		pthread_mutex_lock(&crew->lock);
		ending = crew->ending;
		pthread_mutex_unlock(&crew->lock);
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
	struct crew *crew = hand->crew;
	struct pollfd device = {.fd = fuse_session_fd(crew->session), .events = POLLIN};
	const int64_t end_ns = since_ns + (int64_t)crew->options.spin_us * 1000;

	for (int64_t before_ns = since_ns;;) {
		bool found = poll(&device, 1, 0) != 0;
		int64_t ns = now_ns();
		if (ns - before_ns > SPIN_ASIDE_NS)
			atomic_store(&crew->spin_from_ns, ns + SPIN_PAUSE_NS);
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
	int r = fuse_session_receive_buf(hand->crew->session, &hand->request);
	pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);
	return r;
}

/* The next request, as hand_receive() returns it. */
CANCELLED_FRAME static int hand_await(struct hand *hand)
{
	struct crew *crew = hand->crew;
	const int64_t spin_ns = (int64_t)crew->options.spin_us * 1000;
	bool in_vain = false;

	if (spin_ns == 0)
		return hand_receive(hand);
	int64_t free_ns = now_ns();
	if (atomic_load(&crew->in_burst) && free_ns >= atomic_load(&crew->spin_from_ns) &&
	    !atomic_exchange(&crew->spinning, true)) {
		in_vain = hand_spin(hand, free_ns);
		if (!in_vain)
			atomic_store(&crew->spins_in_vain, 0);
		atomic_store(&crew->spinning, false);
	}
	int64_t slept_ns = now_ns();
	int r = hand_receive(hand);
	int64_t ns = now_ns();
	atomic_store(&crew->in_burst, ns - free_ns < 3 * spin_ns);
	if (in_vain && ns - slept_ns < spin_ns &&
	    atomic_fetch_add(&crew->spins_in_vain, 1) + 1 >= SPIN_VAIN_MAX)
		atomic_store(&crew->spin_from_ns, ns + SPIN_PAUSE_NS);
	return r;
}

/* Serves a request that the last run has postponed. False: none is left. */
static bool hand_repeat(struct hand *hand)
{
	struct crew *crew = hand->crew;

	pthread_mutex_lock(&crew->lock);
	struct postponed *request = atomic_load(&crew->ended) ? NULL : crew->postponed;
	if (request)
		crew->postponed = request->next;
	else
		atomic_store(&crew->repeats, false);
	pthread_mutex_unlock(&crew->lock);
	if (!request)
		return false;
	const struct fuse_buf buf = {.mem = request->bytes, .size = request->size};
	hand->is_large = false;
	hand->served = request->bytes;
	fuse_session_process_buf(crew->session, &buf);
	free(request);
	return true;
}

CANCELLED_FRAME static void *hand_run(void *arg)
{
	struct hand *hand = arg;
	struct crew *crew = hand->crew;
	int state;

	hand_self = hand;
	pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);

	while (hand->receiving || hand_join(hand)) {
		if (atomic_load(&crew->repeats) && hand_repeat(hand))
			continue;
		int r = hand_await(hand);
		if (r == -EINTR || r == -EAGAIN)
			continue;
		if (r <= 0 || fuse_session_exited(crew->session)) {
			/* Unmounted: 0, ENODEV, or ECONNABORTED in the middle of a request. */
			bool unmounted = r == -ENODEV || r == -ECONNABORTED || r > 0;
			crew_end(crew, unmounted ? 0 : r);
			break;
		}
		hand->is_large = r > CREW_LARGE_SIZE;
		hand->served = hand->request.mem;
		fuse_session_process_buf(crew->session, &hand->request);
		if (!atomic_load(&crew->is_ready) && !atomic_exchange(&crew->is_ready, true))
			crew->options.ready(crew->options.arg);
	}
	return NULL;
}

/* Adds a receiver, with the lock held. A crew that cannot grow goes on with what it has. */
static int crew_add(struct crew *crew)
{
	if (crew->threads >= CREW_THREADS_MAX)
		return -EAGAIN;
	struct hand *hand = calloc(1, sizeof(*hand));
	if (!hand)
		return -ENOMEM;
	hand->crew = crew;
	hand->receiving = true;
	sem_init(&hand->called, 0, 0);

	pthread_attr_t attr;
	pthread_attr_init(&attr);
	pthread_attr_setstacksize(&attr, CREW_STACK_SIZE);
	int r = -pthread_create(&hand->thread, &attr, hand_run, hand);
	pthread_attr_destroy(&attr);
	if (r < 0) {
		sem_destroy(&hand->called);
		free(hand);
		return r;
	}
	hand->next = crew->hands;
	crew->hands = hand;
	crew->threads++;
	crew->receiving++;
	return 0;
}

void crew_leave(void)
{
	struct hand *hand = hand_self;
	if (!hand || !hand->receiving)
		return;

	struct crew *crew = hand->crew;
	pthread_mutex_lock(&crew->lock);
	if (hand->is_large && crew->large_away >= CREW_LARGE_MAX) {
		/* It waits as a receiver: what does not fit into memory stays in the kernel. */
		pthread_mutex_unlock(&crew->lock);
		return;
	}
	hand->is_large_away = hand->is_large;
	crew->large_away += hand->is_large ? 1 : 0;
	hand->receiving = false;
	crew->receiving--;
	struct hand *called = NULL;
	if (crew->receiving == 0 && !crew->ending) {
		called = crew->idle;
		if (called) {
			crew->idle = called->next_idle;
			crew->receiving++;
		} else {
			(void)crew_add(crew);
		}
	}
	pthread_mutex_unlock(&crew->lock);
	if (called)
		(void)sem_post(&called->called);
}

void crew_drop_buffers(void)
{
	struct hand *hand = hand_self;
	if (!hand || !hand->is_large)
		return;
	hand_free_buffers(hand);
	pthread_mutex_lock(&hand->crew->lock);
	if (hand->is_large_away)
		hand->crew->large_away--;
	hand->is_large_away = false;
	pthread_mutex_unlock(&hand->crew->lock);
	hand->is_large = false;
}

/* A hand that has left waits for its turn without a buffer, and without holding up others. */
static void hand_enter_large(struct hand *hand)
{
	struct crew *crew = hand->crew;
	if (hand->is_large_late || hand->is_large_away)
		return;
	pthread_mutex_lock(&crew->lock);
	while (crew->large_late >= CREW_LARGE_MAX && !crew->ending)
		pthread_cond_wait(&crew->large_late_less, &crew->lock);
	crew->large_late++;
	hand->is_large_late = true;
	pthread_mutex_unlock(&crew->lock);
}

void *crew_scratch(size_t size)
{
	struct hand *hand = hand_self;
	invariant(hand);
	if (size > CREW_LARGE_SIZE && hand->receiving)
		hand->is_large = true;
	else if (size > CREW_LARGE_SIZE)
		hand_enter_large(hand);
	else
		size = CREW_LARGE_SIZE;
	if (size > hand->scratch_size) {
		free(hand->scratch);
		hand->scratch = aligned_alloc(SCRATCH_ALIGNMENT, (size + SCRATCH_ALIGNMENT - 1) /
									 SCRATCH_ALIGNMENT *
									 SCRATCH_ALIGNMENT);
		hand->scratch_size = hand->scratch ? size : 0;
	}
	return hand->scratch;
}

bool crew_tell(struct crew *crew)
{
	pthread_mutex_lock(&crew->lock);
	bool may = !crew->leaving;
	crew->telling += may ? 1 : 0;
	pthread_mutex_unlock(&crew->lock);
	return may;
}

void crew_told(struct crew *crew)
{
	pthread_mutex_lock(&crew->lock);
	if (--crew->telling == 0)
		(void)pthread_cond_broadcast(&crew->told);
	pthread_mutex_unlock(&crew->lock);
}

/* While the receivers still serve what the kernel may wait for. False: it takes too long. */
static bool crew_await_told(struct crew *crew, unsigned seconds)
{
	const struct timespec until = cond_deadline((uint64_t)seconds * 1000);
	int r = 0;

	pthread_mutex_lock(&crew->lock);
	while (crew->telling > 0 && r == 0)
		r = pthread_cond_clockwait(&crew->told, &crew->lock, CLOCK_MONOTONIC, &until);
	bool done = crew->telling == 0;
	pthread_mutex_unlock(&crew->lock);
	return done;
}

bool crew_can_postpone(void)
{
	const struct hand *hand = hand_self;

	if (!hand || !hand->served || wire_repeatable(hand->served) == 0)
		return false;
	pthread_mutex_lock(&hand->crew->lock);
	const bool leaving = hand->crew->leaving;
	pthread_mutex_unlock(&hand->crew->lock);
	/* Who still tells the kernel something may wait for a page or a directory that this request holds. */
	return leaving && crew_await_told(hand->crew, CREW_POSTPONE_S);
}

int crew_postpone(void)
{
	struct crew *crew = hand_self->crew;
	const size_t size = wire_repeatable(hand_self->served);
	struct postponed *request = malloc(sizeof(*request) + size);

	if (!request)
		return -ENOMEM;
	request->size = size;
	memcpy(request->bytes, hand_self->served, size);
	pthread_mutex_lock(&crew->lock);
	request->next = crew->postponed;
	crew->postponed = request;
	pthread_mutex_unlock(&crew->lock);
	return 0;
}

/* Returns when there is a reason to end. */
static void crew_watch(struct crew *crew)
{
	bool looking = false;

	while (!atomic_load(&crew->ended)) {
		struct timespec until = cond_deadline(crew->options.look_ms);
		int r = looking ? sem_clockwait(&crew->called, CLOCK_MONOTONIC, &until)
				: sem_wait(&crew->called);
		if (r == 0)
			looking = true;
		else if (errno == ETIMEDOUT)
			looking = crew->options.look(crew->options.arg);
	}
}

static void crew_wait(struct crew *crew)
{
	crew_watch(crew);
	pthread_mutex_lock(&crew->lock);
	crew->leaving = true;
	pthread_mutex_unlock(&crew->lock);
	if (crew->options.ending)
		crew->options.ending(crew->options.arg);
	if (!crew_await_told(crew, CREW_TELL_S) && crew->options.stuck)
		crew->options.stuck(crew->options.arg);

	pthread_mutex_lock(&crew->lock);
	crew_dismiss(crew);
	/* No thread starts once it is ending, so the list is complete. */
	struct hand *hands = crew->hands;
	crew->hands = NULL;
	pthread_mutex_unlock(&crew->lock);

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
	crew->threads = 0;
	crew->receiving = 0;
	crew->large_away = 0;
	crew->large_late = 0;
}

int crew_run(struct crew *crew, struct fuse_session *session)
{
	crew->session = session;

	int r = 0;
	pthread_mutex_lock(&crew->lock);
	for (unsigned i = 0; i < crew->options.receivers && r == 0; i++)
		r = crew_add(crew);
	bool started = crew->receiving > 0;
	pthread_mutex_unlock(&crew->lock);

	if (!started)
		return r;
	crew_wait(crew);
	return crew->result;
}
