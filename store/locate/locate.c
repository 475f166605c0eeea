/* Resolves the name of a store. A URL is looked up in the state directory, then in the mount table. */
#include "store/locate/locate.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "base/model/backend.h"
#include "base/model/errors.h"
#include "base/model/layout.h"
#include "base/os/dir_iter.h"
#include "engine/meta/superblock.h"
#include "process/killed.h"
#include "process/log.h"
#include "store/config/cloud_url.h"
#include "store/config/settings.h"
#include "store/config/superblock_file.h"
#include "store/locate/snapshot_path.h"
#include "store/locate/state_dir.h"
#include "store/lock_owner.h"
#include "store/store.h"

constexpr int USUAL_EXIT_MS = 500;
constexpr int SLOW_EXIT_MS = 10000;
constexpr int POLL_MS = 10;

bool locate_is_url(const char *name)
{
	return (strstr(name, "://") ||
		(backend_is_directory(name) && name[strcspn(name, ":") + 1] == '/')) &&
	       !store_exists(name);
}

static int resolve(const char *path, char **ret, struct reterr *err)
{
	int r = mountinfo_resolve(path, ret);
	return r < 0 ? reterr_set(err, r, "%s", strerror(-r)) : 0;
}

struct wanted {
	const char *url;
	const char *except; /* a store that was found already */
};

/* Another user's store can claim any URL, and a clone made with --at shows an older state. */
static bool is_wanted(const void *arg, const char *store, uid_t user)
{
	const struct wanted *wanted = arg;
	struct superblock superblock;

	if (user != geteuid() || store_is_memory(store) || strcmp(store, wanted->except) == 0)
		return false;
	/* Not store_describe_at(), which would wait for a daemon that is stopping. */
	CLEANUP(fd_close) int directory = open(store, O_PATH | O_DIRECTORY | O_CLOEXEC);
	return settings_name_url(store, wanted->url) &&
	       superblock_file_read(directory, &superblock) == 0 &&
	       !(superblock.flags & SUPERBLOCK_FIXED);
}

/* SEARCHED is the directory of default stores. The store's own name may contain a secret of URL. */
static int find_mounted(const char *url, const char *searched, char **ret, struct reterr *err)
{
	CLEANUP(mountinfo_done) struct mountinfo first = {};
	CLEANUP(mountinfo_done) struct mountinfo second = {};
	struct wanted wanted = {.url = url, .except = ""};
	const struct mountinfo_query query = {.accepts = is_wanted, .arg = &wanted};

	int r = mountinfo_find(0, &query, &first);
	if (r == -ENOENT)
		return reterr_set(
			err, r,
			"you have no store for this URL in '%.250s': `protofs mount URL MNT` "
			"creates one. If another user mounted it, or its store was created by "
			"--store, `init` or `clone`, name the store's directory",
			searched);
	if (r < 0)
		return reterr_set(err, r, "cannot read /proc/self/mountinfo: %s", strerror(-r));
	wanted.except = first.source;
	if (mountinfo_find(0, &query, &second) == 0)
		return reterr_set(err, -ENOTUNIQ,
				  "the stores '%.200s' and '%.200s' both have this URL: name one",
				  first.source, second.source);
	return resolve(first.source, ret, err);
}

static int find_path(const char *name, char **ret, struct reterr *err)
{
	char *url = nullptr, *store = nullptr;

	if (store_is_memory(name))
		return asprintf(ret, "%s", name) < 0 ? -ENOMEM : 0;
	if (!locate_is_url(name) || access(name, F_OK) == 0)
		return resolve(name, ret, err);
	int r = cloud_url_read(name, &url, err);
	if (r == -EINVAL)
		return reterr_set(err, r, "the URL must be " BUCKET_URL_FORMS " or file:///DIR");
	if (r < 0)
		return r;
	r = state_dir_path(url, &store, err);
	if (r == 0)
		r = resolve(store, ret, err);
	if (r == -ENOENT)
		r = find_mounted(url, store ? dirname(store) : "$PROTOFS_STATE_DIR", ret, err);
	if (r == 0 && err)
		*err = (struct reterr){};
	free(store);
	free(url);
	return r;
}

void location_done(struct location *location)
{
	free(location->path);
	mountinfo_done(&location->mount);
	*location = (struct location){};
}

/* Whether PATH, which lies in a mount, is a store, a backup, a directory bucket or a copy of a mount. */
static bool stands_for_itself(const char *path)
{
	CLEANUP(fd_close) int at = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);

	if (at < 0 || strcmp(strrchr(path, '/') + 1, LAYOUT_DIRECTORY) == 0)
		return false;
	return store_exists(path) || faccessat(at, LAYOUT_DIRECTORY, F_OK, 0) == 0 ||
	       (faccessat(at, "wal", F_OK, 0) == 0 && faccessat(at, "roots", F_OK, 0) == 0);
}

static bool has_segments(int at, const char *name)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	struct uuid segment;

	int r = dir_iter_open(at, name, &it);
	while (dir_iter_next(&it, &r))
		if (uuid_parse(it.name, &segment) == 0)
			return true;
	return false;
}

static bool is_copy_of_segments(const char *path)
{
	CLEANUP(fd_close) int at = open(path, O_PATH | O_CLOEXEC);

	return has_segments(at, ".") || has_segments(at, "wal");
}

/* Returns the kind of PATH, or -errno. Another filesystem may lie below a mountpoint too. */
static int find_mount(const char *path, bool as_files, struct mountinfo *ret,
		      char ret_snapshot[static NAME_MAX + 1])
{
	struct stat st;

	int r = mountinfo_at(path, ret);
	if (r == 0)
		(void)snapshot_path_find(path, ret, ret_snapshot);
	if (r != -ENOENT)
		return r < 0 ? r : LOCATION_MOUNTPOINT;
	r = mountinfo_holding(path, ret);
	if (r == 0 && (stat(path, &st) < 0 || st.st_dev == ret->device)) {
		const enum snapshot_path place = snapshot_path_find(path, ret, ret_snapshot);
		if (as_files || place == SNAPSHOT_PATH_OWN ||
		    !(stands_for_itself(path) ||
		      (place == SNAPSHOT_PATH_FILE && is_copy_of_segments(path))))
			return LOCATION_INSIDE;
		*ret_snapshot = '\0';
	}
	mountinfo_done(ret);
	if (r == 0 || r == -ENOENT)
		r = mountinfo_of(path, ret);
	return r < 0 && r != -ENOENT ? r : LOCATION_DIRECTORY;
}

static int find(const char *name, bool as_files, struct location *ret, struct reterr *err)
{
	struct mountinfo *mount = &ret->mount, whole;
	char *path = nullptr;

	*ret = (struct location){};
	int r = find_path(name, &path, err);
	if (r != 0)
		return r;
	r = find_mount(path, as_files, mount, ret->snapshot);
	ret->path = path;
	if (r < 0) {
		location_done(ret);
		return reterr_set(err, r, "cannot read /proc/self/mountinfo: %s", strerror(-r));
	}
	if (r == LOCATION_INSIDE && !*ret->snapshot)
		snapshot_path_find_link(name, path, mount, ret->snapshot);
	const struct mountinfo_query same = {.source = mount->source, .device = mount->device};
	if (mount->partial && mountinfo_find(0, &same, &whole) == 0) {
		mountinfo_done(mount);
		*mount = whole;
	}
	ret->kind = (enum location_kind)r;
	ret->store = mount->source ? mount->source : ret->path;
	return 0;
}

int locate_any_state(const char *name, struct location *ret, struct reterr *err)
{
	return find(name, false, ret, err);
}

/* Whether AT is a file or directory of a mount, or a bind mount of one. .protofs belongs to the whole. */
static bool is_part(const struct location *at)
{
	CLEANUP(mountinfo_done) struct mountinfo named = {};

	if (at->kind == LOCATION_INSIDE)
		return location_is_filesystem(at) &&
		       (!mountinfo_is_below(at->path, at->mount.mountpoint) ||
			strcmp(at->path + strlen(at->mount.mountpoint), "/" LAYOUT_DIRECTORY) != 0);
	return at->kind == LOCATION_MOUNTPOINT && mountinfo_at(at->path, &named) == 0 &&
	       named.partial;
}

/* Passes on the result R of a search for AT, if that is the present state of a whole filesystem. */
static int refuse_part(int r, struct location *at, struct reterr *err)
{
	if (r < 0 || (!*at->snapshot && !is_part(at)))
		return r;
	const char *whole = at->mount.partial ? at->store : at->mount.mountpoint;
	if (*at->snapshot)
		r = reterr_set(
			err, -ERR_IN_SNAPSHOT,
			"it lies in the snapshot '%.100s', but this command acts only on the present: for that, name '%.200s'",
			at->snapshot, whole);
	else if (at->mount.partial)
		r = reterr_set(
			err, -ENOTSUP,
			"it is a bind mount of a subdirectory: run the command where the whole filesystem is mounted");
	else
		r = reterr_set(
			err, -ENOTSUP,
			"it is only a part of a filesystem, but this command acts on the whole filesystem: for that, name '%.200s'",
			whole);
	location_done(at);
	return r;
}

int locate(const char *name, struct location *ret, struct reterr *err)
{
	return refuse_part(locate_any_state(name, ret, err), ret, err);
}

const char *locate_top(const char *name, char ret[static PATH_MAX])
{
	CLEANUP(location_done) struct location at = {};

	if (locate_any_state(name, &at, nullptr) < 0 || *at.snapshot || !is_part(&at))
		return name;
	(void)snprintf(ret, PATH_MAX, "%s", at.mount.partial ? at.store : at.mount.mountpoint);
	return ret;
}

int locate_files(const char *path, struct location *ret)
{
	return find(path, true, ret, nullptr);
}

int locate_mounted(const char *name, struct location *ret, struct reterr *err)
{
	return refuse_part(locate_any_mount(name, ret, err), ret, err);
}

int locate_any_mount(const char *name, struct location *ret, struct reterr *err)
{
	const int r = locate_any_state(name, ret, err);
	if (r < 0 || ret->mount.mountpoint)
		return r;
	location_done(ret);
	return reterr_set(err, -ENOENT, "%s",
			  locate_is_url(name) ? "it is not mounted" : "no store is mounted there");
}

int locate_store(const char *name, char **ret, struct reterr *err)
{
	struct location location;

	int r = locate(name, &location, err);
	if (r == 0 && store_is_memory(location.store))
		r = reterr_set(err, -EINVAL, "a mem: store has no saved bucket");
	if (r == 0 && !(*ret = strdup(location.store)))
		r = reterr_set(err, -ENOMEM, "out of memory");
	location_done(&location);
	return r;
}

/* A whole backup stands for itself. What remains is a copy of only the segments. */
bool location_is_filesystem(const struct location *location)
{
	if (location->kind != LOCATION_INSIDE)
		return location->mount.mountpoint || store_exists(location->path);
	return !is_copy_of_segments(location->path);
}

int locate_bucket(const char *name, enum locate_key key, struct settings *settings,
		  struct reterr *err)
{
	CLEANUP(location_done) struct location location = {};
	CLEANUP(settings_done) struct settings saved = {};
	const bool is_url = locate_is_url(name);

	int r = is_url ? settings_set(settings, "cloud", name, err) : locate(name, &location, err);
	if (r != 0)
		return r;
	if (is_url) { /* which must also work if its store is lost or damaged */
		if (locate(name, &location, nullptr) < 0 ||
		    settings_load(location.store, &saved, nullptr) < 0 ||
		    !settings_mean_same_bucket(settings, &saved))
			return 0;
		memset(saved.yields, true, sizeof(saved.yields));
		settings_yield(&saved);
	} else if (!location_is_filesystem(&location)) {
		return 0;
	} else if (!store_is_memory(location.store)) {
		r = settings_load(location.store, &saved, err);
	}
	if (r < 0 || !saved.cloud)
		return r < 0 ? r : reterr_set(err, -ENXIO, "it has no bucket");
	if (key == LOCATE_WITH_KEY && !saved.format.unusable.code)
		settings->format = saved.format;
	return settings_fill_connection(settings, &saved);
}

static bool remains_killed(pid_t daemon, uint64_t wait_ms)
{
	const uint64_t deadline_ms = clock_now_ms() + wait_ms;

	while (killed_is_pending(daemon)) {
		if (clock_now_ms() >= deadline_ms)
			return true;
		clock_sleep_ms(POLL_MS);
	}
	return false;
}

bool locate_is_dead(const struct mountinfo *mount)
{
	const pid_t daemon = lock_owner_pid(mount->source);
	struct statfs st; /* not stat(2): the kernel may answer that from its cache */

	/* If the daemon is in a container, its pid belongs to another process here. */
	if (!remains_killed(daemon, USUAL_EXIT_MS) || lock_owner_holder(mount->source) != daemon)
		return statfs(mount->mountpoint, &st) < 0 &&
		       (errno == ENOTCONN || errno == ECONNABORTED);

	const int r = killed_abort(mount);
	if (remains_killed(daemon, SLOW_EXIT_MS) && r < 0)
		log_warning(
			"the daemon of '%s' was killed, but cannot exit until its connection is aborted (%s): "
			"run `umount -f '%s'` as root",
			mount->mountpoint, strerror(-r), mount->mountpoint);
	return true;
}

int locate_serving(const char *source, const char *replaced, struct mountinfo *ret)
{
	const int r = mountinfo_of(source, ret);

	if (r < 0 || strcmp(ret->mountpoint, replaced) != 0 || !locate_is_dead(ret))
		return r;
	mountinfo_done(ret);
	return -ENOENT;
}
