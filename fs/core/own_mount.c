/*
 * The thread that waits for the reply has no other descriptors. A killed daemon would otherwise keep
 * /dev/fuse open for it, and neither could end.
 */
#include "fs/core/own_mount.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/cond.h"
#include "base/fd.h"
#include "fs/core/core.h"

constexpr int WAIT_MS = 1000;

/* The thread frees it. */
struct call {
	own_mount_fn *fn;
	uint64_t value;
	dev_t device;
	atomic_int *thread;
	sem_t *started; /* posted after the last use of THREAD */
	char *path;
	char mountpoint[];
};

static int call_at_top(const struct call *call)
{
	struct statx top;

	if (close_range(0, ~0U, CLOSE_RANGE_UNSHARE) < 0)
		return -errno;
	CLEANUP(fd_close) int fd = open(call->mountpoint, O_PATH | O_CLOEXEC);
	if (fd < 0 || statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &top) < 0 ||
	    makedev(top.stx_dev_major, top.stx_dev_minor) != call->device)
		return -ENODEV;
	return call->fn(fd, call->path, call->value);
}

static void *run(void *arg)
{
	struct call *call = arg;

	if (call->thread)
		*call->thread = gettid();
	(void)sem_post(call->started);
	const int r = call_at_top(call);
	free(call);
	return (void *)(uintptr_t)-r;
}

int own_mount_call(const struct fs *fs, own_mount_fn *fn, const char *path, uint64_t value,
		   atomic_int *ret_thread)
{
	const size_t sizes[] = {strlen(fs->options.mountpoint) + 1, strlen(path) + 1};
	struct call *call = malloc(sizeof(*call) + sizes[0] + sizes[1]);
	pthread_t thread;
	sem_t started;
	void *result;

	if (!call)
		return -ENOMEM;
	*call = (struct call){fn, value, fs->device, ret_thread, &started, nullptr};
	call->path = mempcpy(call->mountpoint, fs->options.mountpoint, sizes[0]);
	memcpy(call->path, path, sizes[1]);
	(void)sem_init(&started, 0, 0);
	const int r = -pthread_create(&thread, nullptr, run, call);
	while (r == 0 && sem_wait(&started) < 0)
		continue;
	(void)sem_destroy(&started);
	if (r < 0) {
		free(call);
		return r;
	}
	const struct timespec until = cond_deadline(WAIT_MS);
	const bool has_ended = pthread_clockjoin_np(thread, &result, CLOCK_MONOTONIC, &until) == 0;
	if (!has_ended)
		(void)pthread_detach(thread);
	return has_ended ? -(int)(uintptr_t)result : -ETIMEDOUT;
}
