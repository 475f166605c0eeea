/* Finds set-aside stores by their names, so it also finds those of earlier versions. */
#include "store/set_aside.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/compare.h"
#include "base/fd.h"
#include "base/io.h"
#include "base/os/dir_iter.h"
#include "store/store.h"

#define UPLOADED_FILE "cloud.complete"

int set_aside_mark(const char *store, bool is_uploaded)
{
	CLEANUP(fd_close) int at = open(store, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	if (at < 0)
		return -errno;
	if (is_uploaded) { /* without the file, the user is only warned needlessly */
		(void)mknodat(at, UPLOADED_FILE, S_IFREG | 0600, 0);
		return 0;
	}
	/* The store may have been set aside before, and used again since. */
	if (unlinkat(at, UPLOADED_FILE, 0) < 0)
		return errno == ENOENT ? 0 : -errno;
	return fsync(at) < 0 ? -errno : 0;
}

/* A further suffix belongs to a lock, a store under construction, or a later predecessor. */
static bool is_predecessor(const char *name, const char *of)
{
	return text_skip(&name, of) &&
	       (text_skip(&name, SET_ASIDE_DEPOSED) || text_skip(&name, SET_ASIDE_REPLACED)) &&
	       !strchr(name, '.');
}

/* An interrupted replacement leaves a clone without segments under such a name. */
static bool may_have_changes(const char *aside)
{
	char path[PATH_MAX + sizeof("/" UPLOADED_FILE)];

	(void)snprintf(path, sizeof(path), "%s/" UPLOADED_FILE, aside);
	if (access(path, F_OK) == 0)
		return false;
	(void)snprintf(path, sizeof(path), "%s/segments", aside);
	const int r = io_dir_is_empty(path);
	return r <= 0 && r != -ENOENT && r != -ENOTDIR;
}

static void explain(const char *prefix, const char *aside, struct reterr *ret)
{
	(void)reterr_set(ret, -EEXIST, "%s`protofs mount '%s' DIR -o ro` shows its files", prefix,
			 aside);
}

static bool find_dropped(const char *store, struct reterr *ret)
{
	char path[PATH_MAX];

	(void)snprintf(path, sizeof(path), "%s/" SET_ASIDE_DROPPED, store);
	if (io_dir_is_empty(path) != 0)
		return false;
	(void)reterr_set(
		ret, -EEXIST,
		"'%s' has what a failover dropped, as plain files in a directory for each time",
		path);
	return true;
}

bool set_aside_find(const char *store, struct reterr *ret)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	char path[PATH_MAX], first[PATH_MAX] = "", more[32] = "";
	const char *slash = strrchr(store, '/');
	unsigned count = 0;

	if (!slash || store_is_memory(store))
		return false;
	const int length = (int)(slash + 1 - store);
	(void)snprintf(path, sizeof(path), "%.*s", length, store);
	int r = dir_iter_open(AT_FDCWD, path, &it);
	while (dir_iter_next(&it, &r)) {
		if (!is_predecessor(it.name, slash + 1))
			continue;
		(void)snprintf(path, sizeof(path), "%.*s%s", length, store, it.name);
		if (may_have_changes(path) && (count++ == 0 || strcmp(path, first) < 0))
			memcpy(first, path, sizeof(first));
	}
	if (count > 1)
		(void)snprintf(more, sizeof(more), "the first of %u: ", count);
	if (count > 0)
		explain(more, first, ret);
	return count > 0 || find_dropped(store, ret);
}

void set_aside_describe(const char *store, struct reterr *ret)
{
	const char *suffix = strrchr(store, '.');

	if (suffix && !strchr(suffix, '/') && is_predecessor(suffix, ""))
		explain("", store, ret);
}
