/*
 * The thread that waits for the reply has no other descriptors. A killed daemon would otherwise keep
 * /dev/fuse open for it, and neither could end.
 */
#include "fs/core/own_mount.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/cond.h"
#include "fs/core/core.h"

constexpr int WAIT_MS = 1000;

struct call {
	own_mount_fn *fn;
	uint64_t value;
	dev_t device;
	char *path;

	struct mutex lock; /* protects the next four; a leaf */
	pthread_cond_t ended;
	atomic_int *thread; /* may be nullptr */
	bool is_alone;      /* the caller or the thread has left, and the other frees this */
	int result;

	char mountpoint[];
};

static void call_free(struct call *call)
{
	pthread_cond_destroy(&call->ended);
	mutex_done(&call->lock);
	free(call);
}

/* With the lock, which it releases. */
static void leave(struct call *call)
{
	const bool is_last = call->is_alone;

	call->is_alone = true;
	call->thread = nullptr;
	(void)pthread_cond_signal(&call->ended);
	mutex_unlock(&call->lock);
	if (is_last)
		call_free(call);
}

static int call_at_top(const struct call *call)
{
	struct statx top;

	const int fd = open(call->mountpoint, O_PATH | O_CLOEXEC);
	if (fd < 0 || statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &top) < 0 ||
	    makedev(top.stx_dev_major, top.stx_dev_minor) != call->device)
		return -ENODEV;
	return call->fn(fd, call->path, call->value);
}

static void *run(void *arg)
{
	struct call *call = arg;

	mutex_lock(&call->lock);
	if (call->thread)
		*call->thread = gettid();
	mutex_unlock(&call->lock);
	int r = close_range(0, ~0U, CLOSE_RANGE_UNSHARE) < 0 ? -errno : 0;
	if (r == 0) {
		r = call_at_top(call);
		(void)close_range(
			0, ~0U,
			0); /* ThreadSanitizer would take close(2) for one of the daemon's */
	}
	mutex_lock(&call->lock);
	call->result = r;
	leave(call);
	return nullptr;
}

int own_mount_call(const struct fs *fs, own_mount_fn *fn, const char *path, uint64_t value,
		   atomic_int *ret_thread)
{
	const size_t sizes[] = {strlen(fs->options.mountpoint) + 1, strlen(path) + 1};
	struct call *call = malloc(sizeof(*call) + sizes[0] + sizes[1]);
	const struct timespec until = cond_deadline(WAIT_MS);
	pthread_t thread;

	if (!call)
		return -ENOMEM;
	*call = (struct call){.fn = fn,
			      .value = value,
			      .device = fs->device,
			      .thread = ret_thread,
			      .result = -ETIMEDOUT};
	call->path = mempcpy(call->mountpoint, fs->options.mountpoint, sizes[0]);
	memcpy(call->path, path, sizes[1]);
	mutex_init(&call->lock, "fs.own_mount");
	cond_init_monotonic(&call->ended);
	int r = -pthread_create(&thread, nullptr, run, call);
	if (r < 0) {
		call_free(call);
		return r;
	}
	(void)pthread_detach(thread);
	mutex_lock(&call->lock);
	while (r == 0 && !call->is_alone)
		r = cond_timedwait(&call->ended, &call->lock, &until);
	r = call->result;
	leave(call);
	return r;
}
