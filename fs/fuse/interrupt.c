#include "fs/fuse/interrupt.h"

#include <errno.h>
#include <pthread.h>
#include <stddef.h>
#include <stdlib.h>

#include "base/clock.h"
#include "fs/fuse/process.h"
#include "fs/fuse/version.h"

struct park_watch {
	struct park_watch_options options;
	pthread_mutex_t lock;    /* a leaf; within it, /proc is looked at */
	struct park_wait *first; /* lock */
	pthread_cond_t less;     /* one was answered, and is not there any more */
};

int park_watch_new(const struct park_watch_options *options, struct park_watch **ret)
{
	struct park_watch *watch = calloc(1, sizeof(*watch));
	if (!watch)
		return -ENOMEM;
	watch->options = *options;
	pthread_mutex_init(&watch->lock, NULL);
	pthread_cond_init(&watch->less, NULL);
	*ret = watch;
	return 0;
}

void park_watch_free(struct park_watch *watch)
{
	if (!watch)
		return;
	pthread_cond_destroy(&watch->less);
	pthread_mutex_destroy(&watch->lock);
	free(watch);
}

static bool park_move(struct park_wait *wait, enum park_state from, enum park_state to)
{
	return atomic_compare_exchange_strong(&wait->state, &from, to);
}

/* Whether the caller of WAIT, who got a signal WAITED_MS ago, is to be answered. */
static bool is_to_go(const struct park_wait *wait, uint64_t waited_ms)
{
	if (wait->mode == PARK_ANYBODY)
		return true;
	switch (process_fate(wait->caller)) {
	case PROCESS_LIVES:
		return false;
	case PROCESS_DIES:
		return true;
	case PROCESS_UNSEEN:
		break;
	}
	return wait->mode == PARK_WHO_DIES && waited_ms >= PARK_UNSEEN_MS;
}

static void watch_add(struct park_watch *watch, struct park_wait *wait)
{
	wait->signalled_ms = clock_now_ms();
	pthread_mutex_lock(&watch->lock);
	bool is_first = watch->first == NULL;
	wait->next = watch->first;
	wait->link = &watch->first;
	if (wait->next)
		wait->next->link = &wait->next;
	watch->first = wait;
	pthread_mutex_unlock(&watch->lock);
	if (is_first)
		watch->options.begin(watch->options.arg);
}

/* With the lock held. */
static void watch_remove(struct park_wait *wait)
{
	*wait->link = wait->next;
	if (wait->next)
		wait->next->link = wait->link;
	wait->link = NULL;
}

bool park_look(struct park_watch *watch)
{
	uint64_t now = clock_now_ms();
	struct park_wait *next;
	bool any = false;

	pthread_mutex_lock(&watch->lock);
	for (struct park_wait *wait = watch->first; wait; wait = next) {
		next = wait->next;
		if (!is_to_go(wait, now - wait->signalled_ms) ||
		    !park_move(wait, PARK_WAITING, PARK_ANSWERED))
			continue;
		/* Its owner waits until it is taken out: park_claim(). */
		pthread_mutex_unlock(&watch->lock);
		fuse_req_interrupt_func(wait->req, NULL, NULL);
		(void)fuse_reply_err(wait->req, EINTR);
		pthread_mutex_lock(&watch->lock);
		next = wait->next;
		watch_remove(wait);
		pthread_cond_broadcast(&watch->less);
		any = true;
	}
	bool again = watch->first != NULL;
	pthread_mutex_unlock(&watch->lock);
	if (any)
		watch->options.answered(watch->options.arg);
	return again;
}

/*
 * Runs with libfuse's lock of REQ held, in the receiver that read the interrupt, or within
 * fuse_req_interrupt_func() if the interrupt came first. There it must not answer, for that frees
 * the lock: park_arm() does. Once WAIT is answered nothing of it is touched: its owner may be gone
 * by then.
 */
static void park_interrupt(fuse_req_t req, void *data)
{
	struct park_wait *wait = data;
	struct park_watch *watch = wait->watch;

	if (atomic_load(&wait->signalled))
		return;
	if (!is_to_go(wait, 0)) {
		atomic_store(&wait->signalled, true);
		watch_add(watch, wait);
		return;
	}
	if (park_move(wait, PARK_ARMING, PARK_EARLY))
		return;
	if (!park_move(wait, PARK_WAITING, PARK_ANSWERED))
		return;
	(void)fuse_reply_err(req, EINTR);
	watch->options.answered(watch->options.arg);
}

void park_arm(struct park_wait *wait, struct park_watch *watch, struct fuse_req *req, pid_t caller,
	      enum park_mode mode)
{
	if (park_armed(wait))
		return;
	wait->req = req;
	wait->watch = watch;
	wait->caller = caller;
	wait->mode = mode;
	atomic_store(&wait->state, PARK_ARMING);
	fuse_req_interrupt_func(req, park_interrupt, wait);
	if (park_move(wait, PARK_ARMING, PARK_WAITING))
		return;

	fuse_req_interrupt_func(req, NULL, NULL);
	atomic_store(&wait->state, PARK_ANSWERED);
	(void)fuse_reply_err(req, EINTR);
}

bool park_claim(struct park_wait *wait)
{
	if (!park_armed(wait))
		return true;
	bool ours = park_move(wait, PARK_WAITING, PARK_ANSWERED);
	/* Waits for an interrupt that lost against us and still looks at WAIT. */
	if (ours)
		fuse_req_interrupt_func(wait->req, NULL, NULL);
	if (atomic_load(&wait->signalled)) {
		pthread_mutex_lock(&wait->watch->lock);
		if (ours)
			watch_remove(wait);
		while (wait->link)
			pthread_cond_wait(&wait->watch->less, &wait->watch->lock);
		pthread_mutex_unlock(&wait->watch->lock);
	}
	return ours;
}
