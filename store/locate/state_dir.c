/* Finds the state directory, and names a store in it after its URL. */
#include "store/locate/state_dir.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/compare.h"
#include "base/fd.h"
#include "base/hash.h"
#include "base/io.h"
#include "base/os/dir_iter.h"
#include "store/config/settings.h"
#include "store/store.h"

#define ELSEWHERE "; --store DIR keeps the store elsewhere"
#define LINK_PREFIX "link-"
constexpr char BELOW_HOME[] = "/.local/state/protofs";

constexpr int LABEL_SIZE = 65;
constexpr int HASH_DIGITS = 16;

/* Under `sudo -E` the variables name another user's directories, and at boot they are unset. */
static const char *own_directory(const char *variable)
{
	const char *path = getenv(variable);
	struct stat st;

	if (!path || *path != '/')
		return nullptr;
	return geteuid() != 0 || stat(path, &st) < 0 || st.st_uid == 0 ? path : nullptr;
}

static const char *home_directory(void)
{
	const char *home = own_directory("HOME");
	const struct passwd *user = home ? nullptr : getpwuid(geteuid());

	return user && user->pw_dir[0] == '/' ? user->pw_dir : home;
}

/* The readable part of the name: the end of URL. The hash that follows makes the name unique. */
static void label_of(const char *url, char label[static LABEL_SIZE])
{
	const char *at = strstr(url, "://") + strlen("://");
	size_t length = 0;

	if (strlen(at) >= LABEL_SIZE)
		at += strlen(at) - (LABEL_SIZE - 1);
	for (; *at; at++)
		if (isalnum((unsigned char)*at))
			label[length++] = *at;
		else if (length > 0 && label[length - 1] != '-')
			label[length++] = '-';
	label[length] = '\0';
}

/* Each new directory is synced, or a power cut could take the store with it. */
static int make_parents(char *path, struct reterr *err)
{
	int r = 0;

	for (char *at = strchr(path + 1, '/'); r == 0 && at; at = strchr(at + 1, '/')) {
		*at = '\0';
		if (access(path, F_OK) < 0)
			r = mkdir(path, 0700) < 0 && errno != EEXIST ? -errno
								     : io_sync_parent(path);
		if (r < 0)
			(void)reterr_set(err, r, "cannot create '%.300s': %s" ELSEWHERE, path,
					 strerror(-r));
		*at = '/';
	}
	return r;
}

/* Deposed and partial stores have another suffix after the hash. */
static bool is_current_name(const char *name)
{
	const char *dot = strchr(name, '.');

	return dot && strlen(dot + 1) == HASH_DIGITS;
}

/* A store keeps its name when an edit of cloud.conf moves it to URL. Replaces *PATH by that store. */
static int find_moved(const char *url, char **path)
{
	char other[PATH_MAX];
	const int length = (int)(strrchr(*path, '/') - *path);
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	(void)snprintf(other, sizeof(other), "%.*s", length, *path);
	int r = dir_iter_open(AT_FDCWD, other, &it);
	while (dir_iter_next(&it, &r)) {
		(void)snprintf(other, sizeof(other), "%.*s/%s", length, *path, it.name);
		if (!is_current_name(it.name) || !settings_name_url(other, url))
			continue;
		free(*path);
		*path = strdup(other);
		return *path ? 0 : -ENOMEM;
	}
	/* With these errors, no store can be opened or created there either. */
	return r == -ENOENT || r == -ENOTDIR || r == -EACCES ? 0 : r;
}

/* The store of URL in the directory BASE followed by BELOW, whether it exists or not. */
static int path_in(const char *base, const char *below, const char *url, char **ret,
		   struct reterr *err)
{
	char label[LABEL_SIZE], *path;

	label_of(url, label);
	if (asprintf(&path, "%s%s/%s.%016" PRIx64, base, below, *label ? label : "store",
		     hash64_of(url, strlen(url))) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	const int r = access(path, F_OK) < 0 ? find_moved(url, &path) : 0;
	if (r < 0) {
		free(path);
		return reterr_set(err, r, "cannot list the stores below '%.300s': %s", base,
				  strerror(-r));
	}
	*ret = path;
	return 0;
}

int state_dir_path(const char *url, char **ret, struct reterr *err)
{
	const char *state = own_directory("XDG_STATE_HOME");
	const char *preferred = getenv("PROTOFS_STATE_DIR");
	char *path = nullptr;

	if (state)
		return path_in(state, "/protofs", url, ret, err);
	const char *home = home_directory();
	if (!preferred || !*preferred)
		return home ? path_in(home, BELOW_HOME, url, ret, err)
			    : reterr_set(err, -ENOENT, "you have no home directory" ELSEWHERE);
	if (*preferred != '/')
		return reterr_set(err, -EINVAL, "PROTOFS_STATE_DIR must be an absolute path");
	const int r = home ? path_in(home, BELOW_HOME, url, &path, err) : 0;
	if (path && access(path, F_OK) == 0) {
		*ret = path;
		return 0;
	}
	free(path);
	return r < 0 ? r : path_in(preferred, "", url, ret, err);
}

int state_dir_store(const char *url, char **ret, struct reterr *err)
{
	char *path = nullptr;

	int r = state_dir_path(url, &path, err);
	if (path)
		r = make_parents(path, err);
	if (r < 0) {
		free(path);
		return r;
	}
	*ret = path;
	return 0;
}

static void forget_deleted(const char *directory)
{
	CLEANUP(fd_close) int fd = open(directory, O_PATH | O_DIRECTORY | O_CLOEXEC);
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	int r = dir_iter_open(AT_FDCWD, directory, &it);
	while (fd >= 0 && dir_iter_next(&it, &r))
		if (text_after(it.name, LINK_PREFIX) && !strchr(it.name, '.') &&
		    faccessat(fd, it.name, F_OK, 0) < 0 && errno == ENOENT)
			(void)unlinkat(fd, it.name, 0);
}

void state_dir_remember(const char *store)
{
	char link[PATH_MAX], *path = nullptr;

	if (state_dir_store("file:///", &path, nullptr) < 0 || !path)
		return;
	const char *directory = dirname(path);
	forget_deleted(directory);
	(void)snprintf(link, sizeof(link), "%s/" LINK_PREFIX "%016" PRIx64, directory,
		       hash64_of(store, strlen(store)));
	(void)!symlink(store, link);
	free(path);
}

static int each_in(const char *base, const char *below, void (*fn)(void *arg, const char *store),
		   void *arg)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	char path[PATH_MAX], resolved[PATH_MAX];

	if (!base || *base != '/')
		return 0;
	(void)snprintf(path, sizeof(path), "%s%s", base, below);
	int r = dir_iter_open(AT_FDCWD, path, &it);
	while (dir_iter_next(&it, &r)) {
		(void)snprintf(path, sizeof(path), "%s%s/%s", base, below, it.name);
		if (!strstr(it.name, ".partial") && realpath(path, resolved) &&
		    store_exists(resolved))
			fn(arg, resolved);
	}
	return r == -ENOENT ? 0 : r;
}

int state_dir_each(void (*fn)(void *arg, const char *store), void *arg)
{
	const char *state = own_directory("XDG_STATE_HOME");

	if (state)
		return each_in(state, "/protofs", fn, arg);
	const int r = each_in(home_directory(), BELOW_HOME, fn, arg);
	return r < 0 ? r : each_in(getenv("PROTOFS_STATE_DIR"), "", fn, arg);
}
