/* The thread that replays replicated metadata into the tree of a follower or a read replica. */
#include "fs/follow.h"

#include <errno.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/cond.h"
#include "base/lock.h"
#include "fs/core/core.h"
#include "fs/posix/view_tree.h"

enum { RETRY_MS = 1000, PAUSE_MIN_MS = 3 };

struct follower {
	struct fs *fs;
	pthread_t thread;
	struct mutex lock; /* of all below */
	pthread_cond_t wake;
	bool needed;
	bool ends;
};

/* Only the tree caches state; requests read roots and segments from the engine. */
static bool update(struct fs *fs)
{
	struct reterr err = {0};

	/* Wait for reload.c, which reports why the remote is unreachable. */
	if (view_tree_check_readable(fs, NULL) < 0)
		return false;
	int r = view_tree_follow(fs, &err);
	if (r < 0)
		fs_report(fs, &err);
	return r == 0;
}

/* Under the lock: sleeps for WAIT_MS or until follower_end(). */
static void pause_ms(struct follower *follower, uint64_t wait_ms)
{
	const struct timespec until = cond_deadline(wait_ms);

	while (!follower->ends &&
	       cond_timedwait(&follower->wake, &follower->lock, &until) != ETIMEDOUT)
		;
}

static void *follower_run(void *arg)
{
	struct follower *follower = arg;

	mutex_lock(&follower->lock);
	while (!follower->ends) {
		if (!follower->needed) {
			cond_wait(&follower->wake, &follower->lock);
			continue;
		}
		follower->needed = false;
		mutex_unlock(&follower->lock);
		uint64_t start_ms = clock_now_ms();
		bool done = update(follower->fs);
		/* Use at most half of one CPU. */
		uint64_t wait_ms = done ? clock_now_ms() - start_ms : RETRY_MS;
		mutex_lock(&follower->lock);
		if (!done)
			follower->needed = true;
		pause_ms(follower, wait_ms > PAUSE_MIN_MS ? wait_ms : PAUSE_MIN_MS);
	}
	mutex_unlock(&follower->lock);
	return NULL;
}

int follower_new(struct fs *fs, struct follower **ret)
{
	struct follower *follower = calloc(1, sizeof(*follower));
	if (!follower)
		return -ENOMEM;
	follower->fs = fs;
	follower->needed = true; /* data may have arrived while the views started */
	mutex_init(&follower->lock, "fs.follow");
	cond_init_monotonic(&follower->wake);
	int r = -pthread_create(&follower->thread, NULL, follower_run, follower);
	if (r == 0) {
		*ret = follower;
		return 0;
	}
	(void)pthread_cond_destroy(&follower->wake);
	mutex_done(&follower->lock);
	free(follower);
	return r;
}

void follower_end(struct follower *follower)
{
	if (!follower || follower->ends)
		return;
	mutex_lock(&follower->lock);
	follower->ends = true;
	(void)pthread_cond_signal(&follower->wake);
	mutex_unlock(&follower->lock);
	(void)pthread_join(follower->thread, NULL);
}

void follower_free(struct follower *follower)
{
	if (!follower)
		return;
	follower_end(follower);
	(void)pthread_cond_destroy(&follower->wake);
	mutex_done(&follower->lock);
	free(follower);
}

void follower_wake(struct follower *follower)
{
	mutex_lock(&follower->lock);
	if (!follower->needed)
		(void)pthread_cond_signal(&follower->wake);
	follower->needed = true;
	mutex_unlock(&follower->lock);
}
