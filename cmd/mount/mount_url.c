/*
 * A mount by URL. The verdict of attach_decide() says what becomes of the local store:
 *
 *    CREATE    a new store, which claims the bucket at once
 *    CLONE     a clone, mounted as a read replica unless it takes over
 *    DEPOSED   such a clone replaces the store, which is kept since it may hold unsent changes
 *    other     the store is mounted as it is, and its uploader or poller decides again
 */
#include "cmd/mount/mount_url.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/io.h"
#include "cluster/transport/identity.h"
#include "cmd/backup/clone.h"
#include "cmd/common/key_args.h"
#include "cmd/mount/init.h"
#include "cmd/mount/mount.h"
#include "engine/engine.h"
#include "process/child.h"
#include "process/fstab.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "store/attach/attach.h"
#include "store/attach/destination.h"
#include "store/config/cloud_url.h"
#include "store/follow/position.h"
#include "store/locate/locate.h"
#include "store/locate/state_dir.h"
#include "store/remote/cloud.h"
#include "store/store.h"

/* ---- Locating the store ---------------------------------------------------------------------- */

/* As realpath(3), but the last component need not exist. */
static int resolve_new(const char *path, char **ret, struct reterr *err)
{
	char dir[PATH_MAX], name[PATH_MAX], *parent = NULL;

	int r = mountinfo_resolve(path, ret);
	if (r == -ENOENT) {
		(void)snprintf(dir, sizeof(dir), "%s", path);
		(void)snprintf(name, sizeof(name), "%s", path);
		r = mountinfo_resolve(dirname(dir), &parent);
	}
	if (parent && asprintf(ret, "%s/%s", parent[1] ? parent : "", basename(name)) < 0) {
		*ret = NULL;
		r = -ENOMEM;
	}
	free(parent);
	return r < 0 ? reterr_set(err, r, "the store '%.300s': %s", path, strerror(-r)) : 0;
}

int mount_url_locate(struct mount *mount, struct reterr *err)
{
	struct options *options = &mount->options;
	char *path = NULL;

	if (options->settings.cloud)
		return reterr_set(err, -EINVAL,
				  "option cloud cannot be combined with a URL argument");
	int r = settings_set(&options->settings, "cloud", mount->slots[0], err);
	if (r == 0 && !options->store)
		r = state_dir_store(options->settings.cloud, &path, err);
	if (r == 0)
		r = resolve_new(path ? path : options->store, &mount->store, err);
	free(path);
	return r;
}

/* ---- Creating it ----------------------------------------------------------------------------- */

/* Uploads the first manifest, so that the next machine finds the cloud taken. */
static int claim(const char *path, struct reterr *err)
{
	struct settings settings = {0};
	struct store store;

	int r = settings_load(path, &settings, err);
	if (r == 0)
		r = store_disk(path, 0, err, &store);
	if (r == 0) {
		r = store_open_with_cloud(&store, path, &settings, STORE_CLOUD_CLAIM,
					  &(struct engine_options){0}, err);
		/* A flush would wait for ever if another creator has won, with another key. */
		if (r == 0)
			r = store_cloud_claim(store.cloud, NULL, err);
		if (r == 0)
			r = store_cloud_flush_all(store.cloud, err);
		if (r == 0)
			r = store_close(&store, err);
		else
			store_abandon(&store);
	}
	settings_done(&settings);
	return r;
}

/* Returns 1 if the new store in TO has uploaded the newest manifest, else 0; -errno if that is unknown. */
static int owns_bucket(const struct mount *mount, const struct destination *to, struct reterr *err)
{
	struct settings settings = mount->options.settings; /* borrows the strings */
	struct store_geometry geometry;
	struct attach_bucket bucket;

	if (store_geometry_at(to->partial, &geometry) < 0 || !geometry.in_cloud || geometry.clone)
		return 0;
	const struct attach_store store = {
		.role = ATTACH_NEW_STORE, .uuid = geometry.uuid, .block_size = geometry.block_size};
	bucket_format_load(to->partial, settings.key_path, &settings.format);
	store_attach_survey(&settings, &store, &bucket);
	bucket_format_done(&settings.format);
	const int r = bucket.content == ATTACH_UNREADABLE ? bucket.detail.code : 0;
	if (r < 0 && r != -EKEYREJECTED && r != -ENOKEY && r != -EMEDIUMTYPE)
		return reterr_set(err, r, "%s", bucket.detail.text);
	return attach_decide(&store, &bucket, ATTACH_WRITE).found == CASE_OURS;
}

/* Without its store, a bucket that has the first manifest would be held for ever. */
static int finish_owner(const struct mount *mount, struct destination *to, struct reterr *err)
{
	const struct options *options = &mount->options;
	CLEANUP(bucket_format_done) struct bucket_format format;

	bucket_format_load(to->partial, options->settings.key_path, &format);
	int r = key_args_check_store(&mount->keys, to->partial, err);
	if (r == 0)
		r = claim(to->partial, err);
	if (r == 0)
		r = destination_take(to, err);
	if (r < 0) {
		if (owns_bucket(mount, to, NULL) != 0)
			destination_keep(to);
		return r;
	}
	log_warning("created a new, %s filesystem at '%s'; its local store is '%s'",
		    format.encrypted ? "encrypted" : "unencrypted", options->settings.cloud,
		    mount->store);
	if (format.encrypted)
		key_args_advise(mount->store);
	return 0;
}

static int create_owner(struct mount *mount, struct destination *to, struct reterr *err)
{
	int r = destination_clear(to, err);
	if (r == 0)
		r = init_store(to, &mount->options, &mount->keys, mount->layout, err);
	return r < 0 ? r : finish_owner(mount, to, err);
}

/* The filesystem in the bucket may be what an interrupted mount has created here. */
static int resume_or_clone(struct mount *mount, struct destination *to, struct reterr *err)
{
	const int r = to->interrupted ? owns_bucket(mount, to, err) : 0;

	if (r > 0)
		return finish_owner(mount, to, err);
	if (r < 0) {
		destination_keep(to);
		return r;
	}
	destination_close(to);
	return clone_store(mount->store, (uint32_t)mount->options.node, &mount->options.settings,
			   &mount->keys, err);
}

static int lock_destination(const struct mount *mount, struct destination *to, struct reterr *err)
{
	const int r = destination_lock(mount->store, to, err);

	if (r != -EEXIST || mount->options.store)
		return r;
	/* Only protofs writes to the state directory, but earlier versions left no marker. */
	io_remove_tree(to->site);
	return destination_lock(mount->store, to, err);
}

static enum attach_intent intent_of(const struct options *options)
{
	if (options->claim)
		return ATTACH_CLAIM;
	if (options->take_over || options->take_back)
		return ATTACH_TAKE_OVER;
	return options->read_only || options->follow ? ATTACH_READ : ATTACH_WRITE;
}

int mount_url_refuse_creation(struct reterr *err)
{
	return reterr_set(
		err, -ENOENT,
		"the bucket has no filesystem, and no_create forbids creating one. Are the URL and the endpoint right?");
}

/* Runs in a child: the daemon must inherit no thread, TLS state or passphrase. */
static int create(void *arg, struct reterr *err)
{
	struct mount *mount = arg;
	struct settings *settings = &mount->options.settings;
	CLEANUP(destination_close) struct destination to = {0};

	/* At boot, the real store may be on a disk that is late. */
	int r = mount->options.guard != OPTION_UNSET ? fstab_check_mounted(mount->store, err) : 0;
	if (r == 0)
		r = destination_check(mount->store, err);
	if (r == 0)
		r = settings_take_environment(settings, err);
	if (r == 0)
		r = store_attach_new(settings, intent_of(&mount->options), mount->keys.encrypt,
				     err);
	if (r < 0)
		return r;
	if (r == VERDICT_CREATE && mount->options.no_create)
		return mount_url_refuse_creation(err);
	settings_default_disk_max(settings, mount->store);
	const int locked = lock_destination(mount, &to, err);
	if (locked < 0)
		return locked;
	if (r == VERDICT_CLONE)
		return resume_or_clone(mount, &to, err);
	r = create_owner(mount, &to, err);
	if (r < 0 && mount->options.claim &&
	    store_attach_new(settings, ATTACH_CLAIM, true, NULL) == VERDICT_CLONE)
		return reterr_set(err, -EUSERS, "another store has created the filesystem first");
	return r;
}

/* A take-over need not check the bucket again that a new clone has just checked. */
static int create_in_child(struct mount *mount, struct reterr *err)
{
	struct cloud_position position = {0};

	int r = child_call(create, mount, 0, err);
	if (r == -EUSERS) /* a clone finds out who has won */
		r = child_call(create, mount, 0, err);
	if (r == 0)
		r = position_load(mount->store, &position, err);
	mount->options.cloned = position.n;
	return r;
}

/* ---- A store that exists --------------------------------------------------------------------- */

/* One URL can name buckets on different servers. */
static int check_same_cloud(const struct mount *mount, const struct settings *saved,
			    struct reterr *err)
{
	const struct settings *given = &mount->options.settings;
	const char *endpoint = settings_endpoint(given);

	if (!saved->cloud || strcmp(saved->cloud, given->cloud) != 0)
		return reterr_set(
			err, -EINVAL,
			"the store '%.200s' belongs to %.150s; choose another store with --store DIR",
			mount->store, saved->cloud ? saved->cloud : "no bucket");
	if (endpoint && !(saved->endpoint && cloud_url_same_endpoint(endpoint, saved->endpoint)))
		return reterr_set(
			err, -EINVAL,
			"its local store uses the endpoint %.80s, not %.80s. For another server's "
			"bucket, add --store DIR; if it has moved, set `endpoint` in %.150s/" SETTINGS_FILE,
			saved->endpoint ? saved->endpoint : "its profile's endpoint or AWS",
			endpoint, mount->store);
	return 0;
}

/* A cluster's member and a mounted store are never renamed, the user's own directory only on request. */
static bool is_replaceable(const struct mount *mount)
{
	struct mountinfo there;

	if (mount->options.claim || (mount->options.store && !mount->options.take_back) ||
	    store_is_clone(mount->store) || identity_exists(mount->store))
		return false;
	if (locate_serving(mount->store, mount->mountpoint, &there) < 0)
		return true;
	mountinfo_done(&there);
	return false;
}

/* -EROFS the bucket has something that the store at PATH lacks. */
static int check_covers(const char *path, const struct settings *settings, struct reterr *err)
{
	const struct store_attach_candidate candidate = {.intent = ATTACH_TAKE_OVER};
	struct store store;

	int r = store_disk(path, 0, err, &store);
	if (r < 0)
		return r;
	r = store_open_with_cloud(&store, path, settings, STORE_CLOUD_LOOK,
				  &(struct engine_options){.read_only = true}, err);
	if (r == 0)
		r = store_attach_check(&store, &candidate, err);
	store_abandon(&store);
	return r;
}

static void name_aside(const char *store, char ret[static PATH_MAX])
{
	time_t now = time(NULL);
	char date[32];
	struct tm utc;

	do {
		(void)strftime(date, sizeof(date), "%Y%m%dT%H%M%SZ", gmtime_r(&now, &utc));
		(void)snprintf(ret, PATH_MAX, "%s.deposed-%s", store, date);
		now++;
	} while (access(ret, F_OK) == 0);
}

/* Swaps two directories, atomically where the filesystem can. */
static int exchange(const char *a, const char *b)
{
	char between[PATH_MAX + sizeof(".partial")];

	int r = renameat2(AT_FDCWD, a, AT_FDCWD, b, RENAME_EXCHANGE);
	if (r < 0 && errno == EINVAL) {
		(void)snprintf(between, sizeof(between), "%s.partial", a);
		r = rename(a, between) < 0 || rename(b, a) < 0 ? -1 : rename(between, b);
	}
	return r < 0 ? -errno : io_sync_parent(a);
}

/* A former owner's data may be the last intact copy, whatever the bucket lists. */
static bool is_empty_clone(const char *store)
{
	char path[PATH_MAX + sizeof("/segments")];

	(void)snprintf(path, sizeof(path), "%s/segments", store);
	return store_is_clone(store) && io_dir_is_empty(path) > 0;
}

struct deposed {
	const struct mount *mount;
	struct settings *settings; /* of its store */
};

/*
 * Replaces a deposed owner by a clone with its settings and its key. The clone is made first, so the
 * machine never forgets that key. Runs in a child, like create().
 */
static int replace(void *arg, struct reterr *err)
{
	const struct deposed *deposed = arg;
	const struct mount *mount = deposed->mount;
	char aside[PATH_MAX];

	/* A store that lacks nothing is taken back as it is, with its unsent changes. */
	int r = mount->options.take_back ? check_covers(mount->store, deposed->settings, err)
					 : -EROFS;
	if (r != -EROFS)
		return r;
	name_aside(mount->store, aside);
	r = clone_store(aside, (uint32_t)mount->options.node, deposed->settings, &mount->keys, err);
	if (r < 0)
		return r;
	r = exchange(aside, mount->store);
	const bool is_spare = is_empty_clone(aside);
	if (is_spare)
		io_remove_tree(aside);
	if (r < 0)
		return reterr_set(err, r,
				  "cannot exchange '%.200s' with its replacement '%.200s': %s",
				  mount->store, aside, strerror(-r));
	if (is_spare)
		return 0;
	if (store_is_clone(aside))
		log_warning(
			"the store was copied or moved, so a new clone replaces it. Delete '%s' once `protofs scrub --cloud` finds the bucket intact",
			aside);
	else
		log_warning(
			"another machine has taken over '%s'. Changes that this one never uploaded are "
			"only in '%s': mount that with -o ro to copy them out, then delete it",
			deposed->settings->cloud, aside);
	return 0;
}

int mount_url_replace(struct mount *mount, struct reterr *err)
{
	struct deposed deposed = {.mount = mount, .settings = &mount->options.settings};

	return replace(&deposed, err);
}

static int handle_deposed(const struct mount *mount, struct settings *saved, struct reterr *err)
{
	struct deposed deposed = {.mount = mount, .settings = saved};

	/* Else two machines with take_over in fstab would depose each other at every boot. */
	if (mount->options.take_over && !mount->options.take_back)
		return reterr_set(
			err, -EROFS,
			"another machine has taken it over from this one. Mount it without take_over "
			"for a read replica, or once with --take-back to write here again");
	return child_call(replace, &deposed, 0, err);
}

static int check_store(struct mount *mount, struct reterr *err)
{
	struct settings saved = {0};

	int r = settings_load(mount->store, &saved, err);
	if (r == 0)
		r = check_same_cloud(mount, &saved, err);
	if (r == 0)
		r = key_args_check_store(&mount->keys, mount->store, err);
	if (r == 0 && (mount->keys.file || mount->keys.ask))
		log_info(
			"the local store has the key, so the passphrase is neither read nor checked");
	if (r == 0 && settings_override(&saved, &mount->options.settings) < 0)
		r = reterr_set(err, -ENOMEM, "out of memory");
	if (r == 0 && is_replaceable(mount) &&
	    store_attach_is_deposed(mount->store, &saved, mount->options.take_back))
		r = handle_deposed(mount, &saved, err);
	settings_done(&saved);
	return r;
}

/* ---- Both ------------------------------------------------------------------------------------ */

/* Keeps two mounts from creating the same store. Returns the descriptor that holds the lock. */
static int lock_store(const char *store, struct reterr *err)
{
	char path[PATH_MAX];

	(void)snprintf(path, sizeof(path), "%s.lock", store);
	int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
	if (fd < 0)
		return reterr_set(err, -errno, "cannot create '%.300s': %s", path, strerror(errno));
	if (flock(fd, LOCK_EX | LOCK_NB) == 0)
		return fd;
	(void)close(fd);
	return reterr_set(err, -EBUSY, "another `protofs mount` is setting up its store");
}

int mount_url_prepare(struct mount *mount, struct reterr *err)
{
	struct options *options = &mount->options;
	CLEANUP(fd_close) int lock = -1;

	if (options->no_create && !options->claim && !store_exists(mount->store))
		return reterr_set(
			err, -ENOENT,
			"there is no store at '%.250s', and no_create forbids creating one. Is its disk mounted, and the URL right? The first mount must be without no_create",
			mount->store);
	if (!options->store) {
		lock = lock_store(mount->store, err);
		if (lock < 0)
			return lock;
	}
	int r = store_exists(mount->store) ? check_store(mount, err) : 0;
	if (r == 0 && !store_exists(mount->store))
		r = create_in_child(mount, err);
	if (r < 0 || options->claim || options->take_over || options->take_back ||
	    !store_is_clone(mount->store))
		return r;
	if (!options->follow && !options->read_only)
		log_warning(
			"'%s' is released or belongs to another machine, so this mount is a read replica. To "
			"write here instead, unmount it and mount it with --claim, which waits for a release, or with --take-over, which "
			"makes the other machine read-only",
			options->settings.cloud);
	options->follow = true;
	return 0;
}
