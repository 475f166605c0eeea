/*
 * Only the kernel raises inotify events, and only for calls that pass through it. So the daemon sets the time
 * of a record through its own mount, and record.c ignores that request.
 */
#include <fcntl.h>
#include <string.h>

#include "fs/atoms/names.h"
#include "fs/core/core.h"
#include "fs/core/own_mount.h"
#include "tree/layout.h"

#define RECORDS_PATH LAYOUT_DIRECTORY "/atoms/by-name/"

static int touch(int top, const char *path, uint64_t)
{
	const struct timespec times[] = {{.tv_nsec = UTIME_NOW}, {.tv_nsec = UTIME_NOW}};
	const struct timespec modified[] = {{.tv_nsec = UTIME_OMIT}, {.tv_nsec = UTIME_NOW}};

	/* The first form raises IN_MODIFY, but only the owner may use it. */
	if (utimensat(top, path, modified, AT_SYMLINK_NOFOLLOW) < 0)
		(void)utimensat(top, path, times, AT_SYMLINK_NOFOLLOW);
	return 0;
}

void names_raise_event(struct fs *fs, uint64_t directory, const char *name)
{
	char path[sizeof(RECORDS_PATH) + NESTED_PATH_SIZE];

	if (*name && nested_path(fs_state(fs, FS_MODULE_TREE), directory, name,
				 stpcpy(path, RECORDS_PATH)) >= 0)
		(void)own_mount_call(fs, touch, path, 0, nullptr);
}
