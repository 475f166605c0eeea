/*
 * The two threads that work for nobody in particular. One gives files to the log which nobody syncs. The other one makes
 * checkpoints and sweeps, which can take minutes.
 */
#include <errno.h>
#include <protofs/remote.h>
#include <stdlib.h>
#include <time.h>

#include "base/cond.h"
#include "tree/file.h"

enum { PAUSE_S = 60, ROUND_MS = 1000 };

struct flusher {
	struct tree *tree;
	pthread_t threads[2];
	unsigned thread_count;
	pthread_mutex_t lock;
	pthread_cond_t wake;
	bool stop; /* lock */
	/* Of the thread that flushes: */
	bool failed;  /* the last time, which was reported */
	uint64_t seq; /* of the last change when the last round ended */
	/* Of the thread that sweeps: */
	bool checkpoint_failed;
	int pause;          /* rounds without a checkpoint */
	atomic_bool sweeps; /* it is in a round */
	atomic_uint rounds; /* that it has ended */
};

/* L: false: the flusher is to end. */
static bool wait_for_round(struct flusher *flusher, uint64_t period_ms)
{
	const struct timespec until = cond_deadline(period_ms);
	int r = 0;
	while (!flusher->stop && r != ETIMEDOUT)
		r = pthread_cond_timedwait(&flusher->wake, &flusher->lock, &until);
	return !flusher->stop;
}

/* Access times go along when the log has grown anyway. */
static void write_atimes(struct flusher *flusher)
{
	if (last_change(flusher->tree) == flusher->seq)
		return;
	atimes_settle(flusher->tree);
	flusher->seq = last_change(flusher->tree);
}

/* Tells once that WHAT fails, which is tried again. */
static void tell(struct flusher *flusher, int r, bool *told, const char *what, const char *then)
{
	if (!*told)
		tree_tell(flusher->tree, r, what, then);
	*told = r < 0;
}

static void flush_round(struct flusher *flusher)
{
	int r = data_flush_all(flusher->tree, true);
	tell(flusher, r, &flusher->failed, "files that were written cannot be kept",
	     "They stay in memory, and are tried again");
	write_atimes(flusher);
}

static void sweep_if_due(struct flusher *flusher)
{
	if (!tree_has_own_log(flusher->tree) || flusher->pause-- > 0)
		return;
	int r = tree_checkpoint(flusher->tree, false);
	tell(flusher, r, &flusher->checkpoint_failed, "names of files cannot be written in order",
	     "They are safe, but take memory, and mounts take longer. It is tried again each minute");
	flusher->pause = r < 0 ? PAUSE_S : 0;
	if (r == 0 && sweep_is_due(flusher->tree))
		(void)!tree_sweep(flusher->tree, false); /* tried again when more has changed */
}

static void sweep_round(struct flusher *flusher)
{
	atomic_store(&flusher->sweeps, true);
	sweep_if_due(flusher);
	atomic_store(&flusher->sweeps, false);
	atomic_fetch_add(&flusher->rounds, 1);
}

/* In this order: what is due stops being so only within a round. */
static bool has_work(struct flusher *flusher)
{
	struct tree *tree = flusher->tree;

	return (tree_has_own_log(tree) && (checkpoint_is_due(tree) || sweep_is_due(tree))) ||
	       atomic_load(&flusher->sweeps);
}

void tree_await_sweep(struct tree *tree, const struct remote_caller *caller)
{
	const struct timespec pause = {.tv_nsec = 10000000};
	struct flusher *flusher = tree->flusher;

	if (!flusher)
		return;
	/* The round that runs now, and a whole one. After these, it fails or others keep it busy. */
	const unsigned first = atomic_load(&flusher->rounds);
	while (has_work(flusher) && atomic_load(&flusher->rounds) - first < 2 &&
	       !caller->gone(caller->arg))
		(void)nanosleep(&pause, NULL);
}

static void *run(struct flusher *flusher, uint64_t period_ms,
		 void (*round)(struct flusher *flusher))
{
	(void)pthread_mutex_lock(&flusher->lock);
	while (wait_for_round(flusher, period_ms)) {
		(void)pthread_mutex_unlock(&flusher->lock);
		round(flusher);
		(void)pthread_mutex_lock(&flusher->lock);
	}
	(void)pthread_mutex_unlock(&flusher->lock);
	return NULL;
}

/* The engine commits within half of the flush interval. Writeback gets the other half. */
static void *run_flushes(void *arg)
{
	struct flusher *flusher = arg;
	const uint64_t half_ms = engine_flush_interval_ms(flusher->tree->engine) / 2 + 1;

	return run(flusher, half_ms < ROUND_MS ? half_ms : ROUND_MS, flush_round);
}

static void *run_sweeps(void *arg)
{
	return run(arg, ROUND_MS, sweep_round);
}

int flusher_start(struct tree *tree, struct flusher **ret)
{
	void *(*const mains[])(void *) = {run_flushes, run_sweeps};
	struct flusher *flusher = calloc(1, sizeof(*flusher));
	if (!flusher)
		return -ENOMEM;
	flusher->tree = tree;
	flusher->seq = tree->seq;
	(void)pthread_mutex_init(&flusher->lock, NULL);
	cond_init_monotonic(&flusher->wake);
	for (; flusher->thread_count < ARRAY_SIZE(mains); flusher->thread_count++) {
		unsigned i = flusher->thread_count;
		int r = -pthread_create(&flusher->threads[i], NULL, mains[i], flusher);
		if (r < 0) {
			flusher_stop(flusher);
			return r;
		}
	}
	*ret = flusher;
	return 0;
}

void flusher_stop(struct flusher *flusher)
{
	if (!flusher)
		return;
	(void)pthread_mutex_lock(&flusher->lock);
	flusher->stop = true;
	(void)pthread_cond_broadcast(&flusher->wake);
	(void)pthread_mutex_unlock(&flusher->lock);
	for (unsigned i = 0; i < flusher->thread_count; i++)
		(void)pthread_join(flusher->threads[i], NULL);
	(void)pthread_cond_destroy(&flusher->wake);
	(void)pthread_mutex_destroy(&flusher->lock);
	free(flusher);
}
