/*
 * Answers blocked requests with EINTR when their callers are signalled; interrupt.h gives the
 * rules.
 */
#include "fs/fuse/interrupt.h"

#include <errno.h>
#include <pthread.h>
#include <stddef.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/lock.h"
#include "fs/fuse/process.h"
#include "fs/fuse/version.h"

struct interrupt_watch {
	struct interrupt_watch_options options;
	struct mutex lock;            /* a leaf; held while /proc is read */
	struct interrupt_wait *first; /* lock */
	pthread_cond_t removed;       /* signalled when an answered wait leaves the list */
	atomic_uint_least64_t grace_resumes_ms;
};

int interrupt_watch_new(const struct interrupt_watch_options *options, struct interrupt_watch **ret)
{
	struct interrupt_watch *watch = calloc(1, sizeof(*watch));
	if (!watch)
		return -ENOMEM;
	watch->options = *options;
	mutex_init(&watch->lock, "fs.interrupt");
	pthread_cond_init(&watch->removed, nullptr);
	*ret = watch;
	return 0;
}

void interrupt_watch_free(struct interrupt_watch *watch)
{
	if (!watch)
		return;
	pthread_cond_destroy(&watch->removed);
	mutex_done(&watch->lock);
	free(watch);
}

static bool interrupt_move(struct interrupt_wait *wait, enum interrupt_state from,
			   enum interrupt_state to)
{
	return atomic_compare_exchange_strong(&wait->state, &from, to);
}

static bool is_in_grace(const struct interrupt_wait *wait, uint64_t waited_ms)
{
	const uint64_t now_ms = clock_now_ms();

	if (!wait->has_grace || now_ms < wait->watch->grace_resumes_ms)
		return false;
	if (waited_ms >= INTERRUPT_GRACE_MS)
		wait->watch->grace_resumes_ms = now_ms + INTERRUPT_GRACE_PAUSE_MS;
	return waited_ms < INTERRUPT_GRACE_MS;
}

/* Whether to interrupt WAIT, whose caller was signalled WAITED_MS ago. */
static bool should_interrupt(const struct interrupt_wait *wait, uint64_t waited_ms)
{
	if (wait->mode == INTERRUPT_ANY_SIGNAL)
		return true;
	switch (process_fate(wait->caller)) {
	case PROCESS_LIVES:
		return false;
	case PROCESS_CANCELLED:
		return wait->mode == INTERRUPT_CANCELLABLE;
	case PROCESS_DIES:
		return !is_in_grace(wait, waited_ms);
	case PROCESS_UNSEEN:
		break;
	}
	return wait->mode != INTERRUPT_IF_KILLED && waited_ms >= INTERRUPT_UNSEEN_MS;
}

static void watch_add(struct interrupt_watch *watch, struct interrupt_wait *wait)
{
	wait->signalled_ms = clock_now_ms();
	mutex_lock(&watch->lock);
	bool is_first = watch->first == nullptr;
	wait->next = watch->first;
	wait->link = &watch->first;
	if (wait->next)
		wait->next->link = &wait->next;
	watch->first = wait;
	mutex_unlock(&watch->lock);
	if (is_first)
		watch->options.begin(watch->options.arg);
}

/* With the lock held. */
static void watch_remove(struct interrupt_wait *wait)
{
	*wait->link = wait->next;
	if (wait->next)
		wait->next->link = wait->link;
	wait->link = nullptr;
}

bool interrupt_poll(struct interrupt_watch *watch)
{
	struct interrupt_wait *next;
	bool any = false;

	mutex_lock(&watch->lock);
	for (struct interrupt_wait *wait = watch->first; wait; wait = next) {
		next = wait->next;
		if (!should_interrupt(wait, clock_now_ms() - wait->signalled_ms) ||
		    !interrupt_move(wait, INTERRUPT_WAITING, INTERRUPT_ANSWERED))
			continue;
		/* WAIT stays valid: interrupt_take_reply() blocks until it has left the list. */
		mutex_unlock(&watch->lock);
		fuse_req_interrupt_func(wait->req, nullptr, nullptr);
		(void)fuse_reply_err(wait->req, EINTR);
		mutex_lock(&watch->lock);
		next = wait->next;
		watch_remove(wait);
		pthread_cond_broadcast(&watch->removed);
		any = true;
	}
	bool again = watch->first != nullptr;
	mutex_unlock(&watch->lock);
	if (any)
		watch->options.answered(watch->options.arg);
	return again;
}

/*
 * Runs with libfuse's lock of REQ held, in the worker that read the interrupt, or inside
 * fuse_req_interrupt_func() if the interrupt came first. In the latter case interrupt_arm() replies,
 * because a reply here would free that lock. Once WAIT is answered, its owner may free it.
 */
static void on_interrupt(fuse_req_t req, void *data)
{
	struct interrupt_wait *wait = data;
	struct interrupt_watch *watch = wait->watch;

	if (atomic_load(&wait->signalled))
		return;
	if (!should_interrupt(wait, 0)) {
		atomic_store(&wait->signalled, true);
		watch_add(watch, wait);
		return;
	}
	if (interrupt_move(wait, INTERRUPT_ARMING, INTERRUPT_EARLY))
		return;
	if (!interrupt_move(wait, INTERRUPT_WAITING, INTERRUPT_ANSWERED))
		return;
	(void)fuse_reply_err(req, EINTR);
	watch->options.answered(watch->options.arg);
}

void interrupt_arm(struct interrupt_wait *wait, struct interrupt_watch *watch, struct fuse_req *req,
		   pid_t caller, enum interrupt_mode mode)
{
	if (interrupt_armed(wait))
		return;
	wait->req = req;
	wait->watch = watch;
	wait->caller = caller;
	wait->mode = mode;
	atomic_store(&wait->state, INTERRUPT_ARMING);
	fuse_req_interrupt_func(req, on_interrupt, wait);
	if (interrupt_move(wait, INTERRUPT_ARMING, INTERRUPT_WAITING))
		return;

	fuse_req_interrupt_func(req, nullptr, nullptr);
	atomic_store(&wait->state, INTERRUPT_ANSWERED);
	(void)fuse_reply_err(req, EINTR);
}

bool interrupt_take_reply(struct interrupt_wait *wait)
{
	if (!interrupt_armed(wait))
		return true;
	bool ours = interrupt_move(wait, INTERRUPT_WAITING, INTERRUPT_ANSWERED);
	/* Unregistering waits for a callback that lost the race and still uses WAIT. */
	if (ours)
		fuse_req_interrupt_func(wait->req, nullptr, nullptr);
	if (atomic_load(&wait->signalled)) {
		mutex_lock(&wait->watch->lock);
		if (ours)
			watch_remove(wait);
		while (wait->link)
			cond_wait(&wait->watch->removed, &wait->watch->lock);
		mutex_unlock(&wait->watch->lock);
	}
	return ours;
}

bool interrupt_disarm(struct interrupt_wait *wait)
{
	if (!interrupt_take_reply(wait))
		return false;
	atomic_store(&wait->signalled, false);
	atomic_store(&wait->state, INTERRUPT_NONE);
	return true;
}
