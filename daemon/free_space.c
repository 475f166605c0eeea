#include "daemon/free_space.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/statvfs.h>
#include <time.h>

enum {
	LOOKS_MAX = 300, /* a second apart */
	GAIN_MIN = 1 << 20,
};

struct room_watch {
	const char *path;
	void (*retry)(void);
	uint64_t least; /* the least free space that was seen */
	sem_t stop;
	pthread_t thread;
};

static uint64_t free_space(const char *path)
{
	struct statvfs disk;

	return statvfs(path, &disk) == 0 ? (uint64_t)disk.f_bfree * disk.f_frsize : 0;
}

static void *run(void *arg)
{
	struct room_watch *watch = arg;
	struct timespec next;

	for (unsigned looks = 0; looks < LOOKS_MAX; looks++) {
		(void)clock_gettime(CLOCK_MONOTONIC, &next);
		next.tv_sec++;
		if (sem_clockwait(&watch->stop, CLOCK_MONOTONIC, &next) == 0)
			return NULL;
		const uint64_t now = free_space(watch->path);
		if (now >= watch->least + GAIN_MIN)
			break;
		if (now < watch->least)
			watch->least = now;
	}
	watch->retry();
	return NULL;
}

int room_watch_start(const char *path, void (*retry)(void), struct room_watch **ret)
{
	struct room_watch *watch = malloc(sizeof(*watch));

	if (!watch)
		return -ENOMEM;
	*watch = (struct room_watch){.path = path, .retry = retry, .least = free_space(path)};
	(void)sem_init(&watch->stop, 0, 0);
	int r = -pthread_create(&watch->thread, NULL, run, watch);
	if (r < 0) {
		free(watch);
		return r;
	}
	*ret = watch;
	return 0;
}

void room_watch_stop(struct room_watch *watch)
{
	if (!watch)
		return;
	(void)sem_post(&watch->stop);
	(void)pthread_join(watch->thread, NULL);
	(void)sem_destroy(&watch->stop);
	free(watch);
}
