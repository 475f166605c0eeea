/*
 * Only the kernel raises inotify events, and only for calls that pass through it. So the daemon sets the time
 * of a record through its own mount, and record.c ignores that request.
 *
 * The thread that waits for the reply has no other descriptors. A killed daemon would otherwise keep
 * /dev/fuse open for it, and neither could end.
 */
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "fs/atoms/names.h"
#include "fs/core/core.h"
#include "tree/layout.h"

#define RECORDS_PATH LAYOUT_DIRECTORY "/atoms/by-name/"

struct event {
	dev_t device;
	char path[sizeof(RECORDS_PATH) + NESTED_PATH_SIZE];
	char mountpoint[];
};

static void *touch(void *arg)
{
	const struct timespec times[] = {{.tv_nsec = UTIME_NOW}, {.tv_nsec = UTIME_NOW}};
	const struct timespec modified[] = {{.tv_nsec = UTIME_OMIT}, {.tv_nsec = UTIME_NOW}};
	struct event *event = arg;
	struct statx top;

	const int fd = close_range(0, ~0U, CLOSE_RANGE_UNSHARE) < 0
			       ? -1
			       : open(event->mountpoint, O_PATH | O_CLOEXEC);
	/* The first form raises IN_MODIFY, but only the owner may use it. */
	if (fd >= 0 && statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &top) == 0 &&
	    makedev(top.stx_dev_major, top.stx_dev_minor) == event->device &&
	    utimensat(fd, event->path, modified, AT_SYMLINK_NOFOLLOW) < 0)
		(void)utimensat(fd, event->path, times, AT_SYMLINK_NOFOLLOW);
	if (fd >= 0)
		(void)close(fd);
	free(event);
	return nullptr;
}

void names_raise_event(struct fs *fs, uint64_t directory, const char *name)
{
	const size_t size = strlen(fs->options.mountpoint) + 1;
	struct event *event = malloc(sizeof(*event) + size);
	struct timespec until;
	pthread_t thread;

	if (event) {
		event->device = fs->device;
		memcpy(event->mountpoint, fs->options.mountpoint, size);
	}
	if (!event || !*name ||
	    nested_path(fs_state(fs, FS_MODULE_TREE), directory, name,
			stpcpy(event->path, RECORDS_PATH)) < 0 ||
	    pthread_create(&thread, nullptr, touch, event) != 0) {
		free(event);
		return;
	}
	(void)clock_gettime(CLOCK_MONOTONIC, &until);
	until.tv_sec++;
	if (pthread_clockjoin_np(thread, nullptr, CLOCK_MONOTONIC, &until) != 0)
		(void)pthread_detach(thread);
}
