/*
 * Downloads take turns: small urgent ones first, then other urgent ones, and within each rank the oldest.
 * The first rank does not wait out the pause after a lower one, but prolongs it.
 */
#include "cloud/backend/limiting.h"

#include "base/clock.h"
#include "base/cond.h"
#include "base/invariant.h"
#include "base/lock.h"
#include "cloud/backend/block_key.h"
#include "cloud/backend/block_wrapper.h"
#include "cloud/backend/pace.h"

enum rank { RANK_BULK, RANK_URGENT, RANK_SMALL };

struct turn {
	struct turn *next;
	const atomic_bool *urgent; /* nullptr: always */
	uint64_t size;
	bool granted;
};

struct limiting {
	struct block_wrapper wrapper;
	struct mutex lock; /* guards the rest */
	pthread_cond_t changed;
	uint64_t rate;
	uint64_t free_us;       /* when the next download may begin, of CLOCK_MONOTONIC */
	uint64_t small_free_us; /* the same, counting only RANK_SMALL */
	struct turn *waiting;   /* the newest first */
	bool stopped;
};

static thread_local const atomic_bool *thread_urgent;

void limiting_yield(const atomic_bool *urgent)
{
	thread_urgent = urgent;
}

static enum rank rank_of(const struct turn *turn)
{
	if (turn->urgent && !atomic_load(turn->urgent))
		return RANK_BULK;
	return turn->urgent && turn->size <= LIMITING_SMALL_SIZE ? RANK_SMALL : RANK_URGENT;
}

/* Grants the next turn, or returns how many milliseconds it must wait. */
static uint64_t grant_next(struct limiting *l)
{
	const uint64_t now_ms = clock_now_ms();
	struct turn **next = &l->waiting;

	for (struct turn **at = next; *at; at = &(*at)->next)
		if (rank_of(*at) >= rank_of(*next))
			next = at;
	struct turn *turn = *next;
	invariant(turn);
	const bool small = rank_of(turn) == RANK_SMALL;
	const uint64_t free_ms =
		(small && l->small_free_us < l->free_us ? l->small_free_us : l->free_us) / 1000;
	if (now_ms < free_ms && !l->stopped)
		return free_ms - now_ms;
	*next = turn->next;
	turn->granted = true;
	(void)pace_reserve(&l->free_us, 1000 * now_ms, turn->size, l->rate);
	if (small)
		l->small_free_us = 1000 * now_ms + pace_duration_us(turn->size, l->rate);
	(void)pthread_cond_broadcast(&l->changed);
	return 0;
}

/* Waits until SIZE bytes may be downloaded, and charges them. False after a stop. */
static bool await_turn(struct limiting *l, uint64_t size)
{
	mutex_lock(&l->lock);
	struct turn turn = {.next = l->waiting, .urgent = thread_urgent, .size = size};
	l->waiting = &turn;
	while (!turn.granted) {
		const uint64_t wait_ms = grant_next(l);
		if (wait_ms > 0) {
			const struct timespec deadline = cond_deadline(wait_ms);
			(void)cond_timedwait(&l->changed, &l->lock, &deadline);
		}
	}
	const bool goes_on = !l->stopped;
	mutex_unlock(&l->lock);
	return goes_on;
}

static void refund(struct limiting *l, uint64_t size)
{
	mutex_lock(&l->lock);
	const uint64_t unused_us = pace_duration_us(size, l->rate);
	l->free_us -= unused_us < l->free_us ? unused_us : l->free_us;
	(void)pthread_cond_broadcast(&l->changed);
	mutex_unlock(&l->lock);
}

static int limiting_around(struct block_wrapper *wrapper, struct block_call *call,
			   struct reterr *err)
{
	struct limiting *l = (struct limiting *)wrapper;
	const bool whole = call->method == BLOCK_GET;
	struct block_key key;

	if ((!whole && call->method != BLOCK_GET_RANGE) || block_key_parse(call->key, &key) < 0 ||
	    (key.kind != BLOCK_KEY_BLOCK && key.kind != BLOCK_KEY_DELTA))
		return block_wrapper_pass(wrapper, call, err);
	const uint64_t size = whole && key.kind == BLOCK_KEY_DELTA ? key.to - key.from : call->size;
	if (!await_turn(l, size))
		return reterr_set(err, -ECANCELED, "the download of %s was cancelled", call->key);
	const int r = block_wrapper_pass(wrapper, call, err);
	const uint64_t got = r < 0 ? 0 : whole ? call->ret_head->size : *call->ret_size;
	if (got < size && r != -EBADMSG)
		refund(l, size - got);
	return r;
}

static void limiting_stop(struct block_wrapper *wrapper)
{
	struct limiting *l = (struct limiting *)wrapper;

	mutex_lock(&l->lock);
	l->stopped = true;
	(void)pthread_cond_broadcast(&l->changed);
	mutex_unlock(&l->lock);
}

static void limiting_done(struct block_wrapper *wrapper)
{
	struct limiting *l = (struct limiting *)wrapper;

	(void)pthread_cond_destroy(&l->changed);
	mutex_done(&l->lock);
}

static const struct block_wrapper_ops limiting_ops = {
	.around = limiting_around, .stop = limiting_stop, .done = limiting_done};

int limiting_new(struct block_store *below, uint64_t rate, struct block_store **ret)
{
	struct limiting *l = block_wrapper_new(sizeof(*l), &limiting_ops, below);

	if (!l)
		return -ENOMEM;
	l->rate = rate;
	mutex_init(&l->lock, "cloud.limiting");
	cond_init_monotonic(&l->changed);
	*ret = &l->wrapper.base;
	return 0;
}

void limiting_set_rate(struct block_store *store, uint64_t rate)
{
	struct limiting *l = (struct limiting *)block_wrapper_find(store, &limiting_ops);

	mutex_lock(&l->lock);
	if (rate != l->rate)
		l->free_us = l->small_free_us = 0;
	l->rate = rate;
	(void)pthread_cond_broadcast(&l->changed);
	mutex_unlock(&l->lock);
}
