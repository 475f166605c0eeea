/* Resolves the name of a store. A URL is looked up in the state directory, then in the mount table. */
#include "store/locate/locate.h"

#include <errno.h>
#include <libgen.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "base/bucket_url.h"
#include "base/clock.h"
#include "process/killed.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "store/config/cloud_url.h"
#include "store/config/settings.h"
#include "store/locate/state_dir.h"
#include "store/lock_owner.h"
#include "store/store.h"

enum { USUAL_EXIT_MS = 500, SLOW_EXIT_MS = 10000, POLL_MS = 10 };

bool locate_is_url(const char *name)
{
	return (strstr(name, "://") || strncasecmp(name, "file:/", strlen("file:/")) == 0) &&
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
	struct store_description description = {0};

	if (user != geteuid() || store_is_memory(store) || strcmp(store, wanted->except) == 0)
		return false;
	return settings_name_url(store, wanted->url) &&
	       store_describe_at(store, &description, NULL) == 0 && !description.fixed;
}

/* SEARCHED is the directory of default stores. The store's own name may contain a secret of URL. */
static int find_mounted(const char *url, const char *searched, char **ret, struct reterr *err)
{
	CLEANUP(mountinfo_done) struct mountinfo first = {0};
	CLEANUP(mountinfo_done) struct mountinfo second = {0};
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

int locate_path(const char *name, char **ret, struct reterr *err)
{
	char *url = NULL, *store = NULL;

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
		*err = (struct reterr){0};
	free(store);
	free(url);
	return r;
}

int locate_mount(const char *name, struct mountinfo *ret, struct reterr *err)
{
	char *real = NULL;

	if (store_is_memory(name))
		return mountinfo_of(name, ret);
	int r = locate_path(name, &real, err);
	if (r < 0)
		return r;
	r = mountinfo_at(real, ret);
	if (r == -ENOENT)
		r = mountinfo_of(real, ret);
	free(real);
	if (r != -ENOENT)
		return r;
	return reterr_set(err, r, "%s",
			  locate_is_url(name) ? "it is not mounted" : "no store is mounted there");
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

	if (!remains_killed(daemon, USUAL_EXIT_MS))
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
