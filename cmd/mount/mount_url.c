/*
 * A mount by URL. The verdict of attach_decide() says what becomes of the local store:
 *
 *    CREATE    a new store, which claims the bucket at once
 *    CLONE     a clone, mounted as a read replica unless it takes over
 *    DEPOSED   such a clone replaces the store, which is kept since it may hold unsent changes
 *    other     the store is mounted as it is, and its uploader or poller decides again
 */
#include "cmd/mount/mount.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/io.h"
#include "base/model/errors.h"
#include "cloud/s3/resolved.h"
#include "cmd/backup/clone.h"
#include "cmd/common/key_args.h"
#include "daemon/watcher.h"
#include "process/child.h"
#include "process/fstab.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "store/attach/acquire.h"
#include "store/attach/attach.h"
#include "store/attach/create.h"
#include "store/config/cloud_url.h"
#include "store/locate/locate.h"
#include "store/locate/state_dir.h"
#include "store/lock_owner.h"
#include "store/remote/cloud.h"
#include "store/store.h"

/* ---- Locating the store ---------------------------------------------------------------------- */

int mount_url_resolve_store(const char *path, char **ret, struct reterr *err)
{
	int r = mountinfo_resolve(path, ret);
	if (r == -ENOENT)
		r = mountinfo_resolve_parent(path, ret);
	return r < 0 ? reterr_set(err, r, "the store '%.300s': %s", path, strerror(-r)) : 0;
}

int mount_url_locate(struct mount *mount, struct reterr *err)
{
	struct options *options = &mount->options;
	char *path = nullptr;

	if (options->settings.cloud)
		return reterr_set(err, -EINVAL,
				  "option cloud cannot be combined with a URL argument");
	int r = settings_set(&options->settings, "cloud", mount->slots[0], err);
	if (r == 0 && !options->store)
		r = state_dir_store(options->settings.cloud, &path, err);
	if (r == 0)
		r = mount_url_resolve_store(path ? path : options->store, &mount->store, err);
	free(path);
	return r;
}

/* ---- Creating it ----------------------------------------------------------------------------- */

/* Returns 1 if the new store in TO has uploaded the newest manifest, else 0; -errno if that is unknown. */
static int owns_bucket(const struct mount *mount, const struct destination *to, struct reterr *err)
{
	struct settings settings = mount->options.settings; /* borrows the strings */
	struct store_description description;
	struct attach_bucket bucket;

	if (store_describe_at(to->partial, &description, nullptr) < 0 ||
	    description.role != STORE_OWNER)
		return 0;
	struct attach_store store = store_attach_writer(&description);
	store.role = ATTACH_NEW_STORE;
	bucket_format_load(to->partial, settings.key_path, &settings.format);
	store_attach_survey(&settings, &store, &bucket);
	bucket_format_done(&settings.format);
	const int r = bucket.content == ATTACH_UNREADABLE ? bucket.detail.code : 0;
	if (r < 0 && r != -EKEYREJECTED && r != -ENOKEY && r != -ERR_WRONG_ENCODING)
		return reterr_set(err, r, "%s", bucket.detail.text);
	return attach_decide(&store, &bucket, ATTACH_WRITE).found == CASE_OURS;
}

/* R is the result of the creation. Without its store, a bucket that has the first manifest would be held for ever. */
static int finish_owner(const struct mount *mount, struct destination *to, int r)
{
	const struct options *options = &mount->options;
	CLEANUP(bucket_format_done) struct bucket_format format = {};

	if (r < 0) {
		if (owns_bucket(mount, to, nullptr) != 0)
			destination_keep(to);
		return r;
	}
	bucket_format_load(mount->store, options->settings.key_path, &format);
	log_warning("created a new, %s filesystem at '%s'; its local store is '%s'",
		    format.encrypted ? "encrypted" : "unencrypted", options->settings.cloud,
		    mount->store);
	store_attach_warn_of_foreign(&options->settings);
	if (format.encrypted)
		key_args_advise(mount->store);
	return 0;
}

static int claim_bucket(void *, const char *path, struct reterr *err)
{
	return acquire_new_bucket(path, err);
}

static int create_owner(struct mount *mount, struct destination *to, struct reterr *err)
{
	struct options *options = &mount->options;
	struct store_recipe recipe = mount_recipe(mount);

	recipe.fill = claim_bucket;
	cloud_url_warn_of_escapes(options->settings.cloud);
	int r = store_create_check(&recipe, err);
	if (r == 0)
		r = mount_claim_check_absent(options, err);
	if (r == 0)
		r = settings_check_uploads(&options->settings, nullptr, err);
	if (r == 0 && options->claim_given >= OPTION_YES)
		r = store_attach_precheck_server(&options->settings, err);
	if (r == 0)
		r = destination_clear(to, err);
	if (r == 0)
		r = key_args_create(&mount->keys, &options->settings, err);
	return r < 0 ? r : finish_owner(mount, to, store_create(&recipe, to, err));
}

static int resume_owner(const struct mount *mount, struct destination *to, struct reterr *err)
{
	int r = key_args_check_store(&mount->keys, to->partial, err);
	if (r == 0)
		r = acquire_new_bucket(to->partial, err);
	return finish_owner(mount, to, r < 0 ? r : destination_take(to, err));
}

/* The filesystem in the bucket may be what an interrupted mount has created here. */
static int resume_or_clone(struct mount *mount, struct destination *to, struct reterr *err)
{
	const int r = to->interrupted ? owns_bucket(mount, to, err) : 0;

	if (r > 0)
		return resume_owner(mount, to, err);
	if (r < 0) {
		destination_keep(to);
		return r;
	}
	destination_close(to);
	if (mount->is_create)
		return -EALREADY;
	/* If the clone saved a pause, no later mount could claim either. */
	option_unset(option_find("upload"), &mount->options.settings);
	return clone_store(mount->store, (uint32_t)mount->options.node, &mount->options.settings,
			   &mount->keys, err);
}

static int lock_destination(const struct mount *mount, struct destination *to, struct reterr *err)
{
	const int r = destination_lock(mount->store, to, err);

	if (r != -EEXIST || mount->options.store)
		return r;
	/* Only protofs writes to the state directory, so a remnant there needs no marker. */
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

/* A new store would turn these options into properties of the filesystem, which outlast the mount. */
static void forget_properties(struct settings *settings)
{
	for (enum property_id id = 0; id < PROPERTY_COUNT; id++)
		if (id != PROPERTY_DURABILITY && !(option_of_property(id)->traits & TRAIT_STICKY))
			settings->options.of[id] = (struct property){};
}

/* Runs in a child: the daemon must inherit no thread, TLS state or passphrase. */
static int create(void *arg, struct reterr *err)
{
	struct mount *mount = arg;
	struct settings *settings = &mount->options.settings;
	CLEANUP(destination_close) struct destination to = {};

	if (mount->options.reconfigure)
		forget_properties(settings);
	/* At boot, the real store may be on a disk that is late. */
	int r = mount->options.guard != OPTION_UNSET ? fstab_check_mounted(mount->store, err) : 0;
	if (r == 0)
		r = destination_check(mount->store, err);
	if (r == 0)
		r = settings_pin(settings, mount->store, err);
	if (r == 0)
		r = store_attach_new(settings, intent_of(&mount->options), mount->keys.encrypt,
				     err);
	if (r == -ENOENT)
		store_attach_warn_of_outer(settings);
	if (r < 0)
		return r;
	if (r == VERDICT_CREATE && mount->options.no_create)
		return acquire_refuse_creation(err);
	const int locked = lock_destination(mount, &to, err);
	if (locked < 0)
		return locked;
	if (r == VERDICT_CLONE)
		return resume_or_clone(mount, &to, err);
	r = create_owner(mount, &to, err);
	if (r < 0 && mount->options.claim_given >= OPTION_YES &&
	    store_attach_new(settings, ATTACH_CLAIM, true, nullptr) == VERDICT_CLONE)
		return reterr_set(err, -ERR_BUCKET_HELD,
				  "another store has created the filesystem first");
	return r;
}

/* A take-over need not check the bucket again that a new clone has just checked. */
static int create_in_child(struct mount *mount, struct reterr *err)
{
	int r = child_call(create, mount, 0, err);
	if (r == -ERR_BUCKET_HELD) /* a clone finds out who has won */
		r = child_call(create, mount, 0, err);
	mount->options.new_store = r == 0;
	return r;
}

/* ---- A store that exists --------------------------------------------------------------------- */

/* One URL can name buckets on different servers. */
static int check_same_cloud(const struct mount *mount, const struct settings *saved,
			    struct reterr *err)
{
	const struct settings *given = &mount->options.settings;
	struct s3_url rooms[2];
	const char *endpoint = settings_endpoint(given, &rooms[0]);
	/* A named store without a saved endpoint uses the environment's, as in `mount STORE`. */
	const char *used = mount->options.store ? settings_endpoint(saved, &rooms[1])
						: saved->endpoint;

	if (!saved->cloud || strcmp(saved->cloud, given->cloud) != 0)
		return reterr_set(
			err, -EINVAL,
			"the store '%.200s' belongs to %.150s; choose another store with --store DIR",
			mount->store, saved->cloud ? saved->cloud : "no bucket");
	if (endpoint && !(used && cloud_url_same_endpoint(endpoint, used)))
		return reterr_set(
			err, -EINVAL,
			"its local store uses the endpoint %.80s, not %.80s. For another server's "
			"bucket, add --store DIR; if it has moved, set `endpoint` in %.150s/" SETTINGS_FILE,
			used ? used : "of its profile or of AWS", endpoint, mount->store);
	return 0;
}

/* A cluster's member and a mounted store are never renamed, the user's own directory only on request. */
static bool is_replaceable(const struct mount *mount, const struct settings *saved)
{
	struct mountinfo there;
	struct lock_owner user;

	if (mount->options.claim || (mount->options.store && !mount->options.take_back) ||
	    mount->found.role != STORE_OWNER)
		return false;
	/* The release by its own daemon could look like a take-over. */
	if (property_set_claims(&saved->saved.values) &&
	    lock_owner_find(mount->store, &user) == 0 && user.held)
		return false;
	if (locate_serving(mount->store, mount->mountpoint, &there) < 0)
		return true;
	mountinfo_done(&there);
	return false;
}

static int clone_replacement(const struct acquire *how, const char *path, struct reterr *err)
{
	const struct mount *mount = how->arg;

	if (mount->options.reconfigure)
		forget_properties(how->settings);
	return clone_store(path, (uint32_t)mount->options.node, how->settings, &mount->keys, err);
}

struct acquire mount_url_acquire(const struct mount *mount, struct settings *settings)
{
	const struct options *options = &mount->options;

	return (struct acquire){
		.path = mount->store,
		.settings = settings,
		.intent = intent_of(options),
		.no_create = options->no_create,
		.repair = options->repair,
		.damaged = mount->damaged,
		.claim_from = options->claim_from ? strtoull(options->claim_from, nullptr, 16) : 0,
		.clone = clone_replacement,
		.arg = mount};
}

/* Runs in a child, like create(). */
static int replace(void *how, struct reterr *err)
{
	return acquire_replace(how, ACQUIRE_DEPOSED, err);
}

static int handle_deposed(const struct mount *mount, struct settings *saved, struct reterr *err)
{
	struct acquire how = mount_url_acquire(mount, saved);
	how.take_back = mount->options.take_back;

	/* Else two machines with take_over in fstab would depose each other at every boot. */
	if (mount->options.take_over && !mount->options.take_back)
		return reterr_set(
			err, -EROFS,
			"another machine has taken it over from this one. Mount it without take_over "
			"for a read replica, or once with --take-back to write here again");
	return child_call(replace, &how, 0, err);
}

/* Runs in a child, like create(). The lines that find the bucket, the key and the cache stay. */
static int reconfigure(void *arg, struct reterr *err)
{
	struct mount *mount = arg;
	struct settings *given = &mount->options.settings;
	CLEANUP(settings_done) struct settings saved = {};
	char before[OPTION_LINE_MAX + 1], now[OPTION_LINE_MAX + 1];
	struct lock_owner user;

	if (lock_owner_find(mount->store, &user) == 0 && user.held)
		return 0; /* a later step refuses this mount, or waits */
	int r = settings_pin(given, mount->store, err);
	if (r == 0)
		r = store_cloud_check_sizes(given, mount->found.block_size, err);
	if (r == 0)
		r = settings_load(mount->store, &saved, err);
	for (const struct option_row *row = option_table; r == 0 && row->name; row++) {
		if (row->scope != SCOPE_MACHINE || row->traits & TRAIT_UNSHARED ||
		    strcmp(row->name, "endpoint") == 0 ||
		    strcmp(option_show(row, &saved, before), option_show(row, given, now)) == 0)
			continue;
		saved.given[row - option_table] = true;
		saved.yields[row - option_table] = false;
		r = option_copy(row, &saved, given);
	}
	if (r < 0 || !settings_first_given(&saved, SCOPE_MACHINE))
		return r;
	return settings_edit(mount->store, &saved, err);
}

static int check_store(struct mount *mount, struct reterr *err)
{
	struct settings saved = {};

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
	if (r == 0 && is_replaceable(mount, &saved) &&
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
	if (r == 0 && options->reconfigure && store_exists(mount->store) && !options->read_only &&
	    !watcher_is_restart())
		r = child_call(reconfigure, mount, 0, err);
	if (r == 0 && !store_exists(mount->store))
		r = create_in_child(mount, err);
	return r < 0 ? r : store_describe_at(mount->store, &mount->found, err);
}

void mount_url_choose_replica(struct mount *mount)
{
	struct options *options = &mount->options;

	if (options->claim || options->take_over || options->take_back ||
	    !store_role_follows(mount->found.role))
		return;
	if (!options->follow && !options->read_only)
		log_warning(
			"'%s' is released or belongs to another machine, so this mount is a read replica. To "
			"write here instead, unmount it and mount it with --claim, which waits for a release, or with --take-over, which "
			"makes the other machine read-only",
			options->settings.cloud);
	options->follow = true;
}
