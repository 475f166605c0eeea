/* Creates, opens and closes stores, and adds advice for the operator to the engine's errors. */
#include "store/store.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/fd.h"
#include "cloud/attach/checked.h"
#include "cluster/transport/identity.h"
#include "engine/age.h"
#include "engine/disk.h"
#include "engine/disk/path.h"
#include "engine/engine.h"
#include "engine/format.h"
#include "engine/identity.h"
#include "engine/meta/journal.h"
#include "engine/meta/log_file.h"
#include "engine/meta/superblock.h"
#include "engine/meta/unfinished.h"
#include "engine/part/format.h"
#include "process/inherited.h"
#include "process/log.h"
#include "store/config/effective.h"
#include "store/config/settings.h"
#include "store/config/settings_copy.h"
#include "store/config/superblock_file.h"
#include "store/files.h"
#include "store/lock_owner.h"
#include "store/remote/cloud.h"
#include "store/remote/local_loss.h"
#include "store/remote/properties.h"
#include "store/upgrade/upgrade.h"

bool store_is_memory(const char *path)
{
	return strcmp(path, "mem:") == 0;
}

static int chosen_disk_path(struct reterr *err, enum disk_path *ret)
{
	static const struct {
		const char *name;
		enum disk_path path;
	} choices[] = {
		{"auto", DISK_PATH_AUTO},
		{"io_uring", DISK_PATH_IO_URING},
		{"threads", DISK_PATH_THREADS},
		{"buffered", DISK_PATH_BUFFERED},
	};
	const char *wanted = getenv("PROTOFS_DISK_PATH");

	*ret = DISK_PATH_AUTO;
	if (!wanted || !*wanted)
		return 0;
	for (size_t i = 0; i < ARRAY_SIZE(choices); i++) {
		if (strcmp(wanted, choices[i].name) == 0) {
			*ret = choices[i].path;
			return 0;
		}
	}
	return reterr_set(
		err, -EINVAL,
		"PROTOFS_DISK_PATH is '%s', but must be auto, io_uring, threads or buffered",
		wanted);
}

/* A daemon that is stopping may still release the store, so this waits for it. */
static int open_disk(const char *path, enum disk_path how, struct reterr *err, struct disk **ret)
{
	inherited_limits();
	(void)lock_owner_await_upload(path, UINT64_MAX);
	return disk_posix_open(path, how, err, ret);
}

int store_begin_memory(uint64_t size, const struct settings *settings, struct reterr *err,
		       struct store *ret)
{
	*ret = (struct store){.path = "mem:", .settings = settings};
	const int r = disk_memory_new(size, &ret->disk);
	return r < 0 ? reterr_set(err, r, "cannot allocate the in-memory store: %s", strerror(-r))
		     : engine_format(ret->disk, &(struct engine_format_options){}, err);
}

/* Why a store cannot be opened, with what to do about it. */
static int explain(int r, const struct reterr *cause, struct reterr *err)
{
	const char *why = store_why(cause, r);
	switch (-r) {
	case ENOENT:
		return reterr_set(
			err, r,
			"it is not a store; create one with `protofs create` or `protofs init`, or from a backup with `protofs restore`. If it is a mountpoint, nothing is mounted there");
	case EBUSY:
		return reterr_set(err, r, "%s; unmount it first", why);
	case ENOTSUP:
		return reterr_set(err, r, "%s", why);
	case EBADMSG:
	case EACCES: /* root's files in the store of another user: fsck names them */
		return reterr_set(err, r, "%s; see `protofs fsck`", why);
	default:
		return reterr_set(err, r, "%s", why);
	}
}

/* A member that has lost member.conf must not become a writable store beside its cluster. */
static int has_membership(struct disk *disk)
{
	int r = log_file_exists(disk, CLUSTER_DIRECTORY "/" MEMBER_CONF);
	if (r == 0)
		r = log_file_exists(disk, CLUSTER_DIRECTORY "/" CLUSTER_COMMIT_FILE);
	return r == -ENOTDIR ? 0 : r;
}

static int describe(struct disk *disk, struct store_description *ret, struct reterr *err)
{
	struct superblock superblock;

	const int r = superblock_read(disk, &superblock, err);
	if (r < 0)
		return r;
	const int journal = journal_exists(disk);
	if (journal < 0)
		return reterr_set(err, journal, "cannot open its journal: %s", strerror(-journal));
	const int member = has_membership(disk);
	if (member < 0)
		return reterr_set(err, member,
				  "cannot open " CLUSTER_DIRECTORY "/" MEMBER_CONF ": %s",
				  strerror(-member));
	const int moved = identity_differs(disk, &superblock, err);
	if (moved < 0)
		return moved;
	*ret = (struct store_description){
		.uuid = superblock.store,
		.block_size = superblock.block_size,
		.node = superblock.node,
		.in_cloud = journal || superblock.flags & (SUPERBLOCK_UPLOADS | SUPERBLOCK_REMOTE),
		.moved = moved,
		.format = superblock.format,
		.fixed = superblock.flags & SUPERBLOCK_FIXED,
	};
	if (member)
		ret->role = STORE_MEMBER;
	else if (superblock.flags & SUPERBLOCK_CLONE)
		ret->role = journal ? STORE_RELEASED : STORE_CLONE;
	else
		ret->role = ret->in_cloud ? STORE_OWNER : STORE_LOCAL;
	ret->lost_journal = ret->role == STORE_OWNER && !journal &&
			    superblock.flags & SUPERBLOCK_UPLOADS;
	ret->in_repair = ret->role == STORE_OWNER && superblock.flags & SUPERBLOCK_REPAIR;
	return 0;
}

int store_describe(const struct store *store, struct store_description *ret, struct reterr *err)
{
	struct reterr cause = {};

	const int r = describe(store->disk, ret, &cause);
	return r < 0 ? explain(r, &cause, err) : 0;
}

int store_describe_at(const char *path, struct store_description *ret, struct reterr *err)
{
	struct store store = {};

	if (store_is_memory(path)) {
		*ret = (struct store_description){.role = STORE_LOCAL};
		return 0;
	}
	int r = open_disk(path, DISK_PATH_BUFFERED, err, &store.disk);
	if (r < 0)
		return r;
	r = store_describe(&store, ret, err);
	store_abandon(&store);
	return r;
}

static int has_uploaded(const char *path, struct reterr *err)
{
	struct store_description store = {};

	const int r = store_describe_at(path, &store, err);
	return r == -ENOENT ? 0 : r < 0 ? r : store.in_cloud;
}

int store_resolve_settings(const char *path, struct settings *given, struct reterr *err)
{
	return settings_resolve(store_is_memory(path) ? nullptr : path, has_uploaded, given, err);
}

int store_load_settings(struct store *store, struct reterr *err)
{
	if (store->settings)
		return 0;
	if (!store->loaded && !(store->loaded = calloc(1, sizeof(*store->loaded))))
		return reterr_set(err, -ENOMEM, "out of memory");
	const int r = store_resolve_settings(store->path, store->loaded, err);
	if (r == 0)
		store->settings = store->loaded;
	return r;
}

bool store_exists(const char *path)
{
	CLEANUP(fd_close) int directory = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
	struct superblock spare;
	struct stat st;

	if (directory < 0)
		return false;
	if (fstatat(directory, SUPERBLOCK_PATH, &st, 0) == 0)
		return S_ISREG(st.st_mode);
	return superblock_file_read(directory, &spare) == 0;
}

int store_lock(struct store *store, bool exclusive, struct reterr *err)
{
	struct reterr cause = {};

	int r = superblock_exists(store->disk,
				  &cause); /* keeps a lock file out of other directories */
	if (r == 0)
		r = store->disk->ops->lock(store->disk, exclusive, &cause);
	return r < 0 ? explain(r, &cause, err) : store_describe(store, &store->opened, err);
}

/* Warns if RLIMIT_FSIZE is below the size of a part file, in which case no part can be created. */
static void warn_of_limit(struct engine *engine)
{
	char limit[TEXT_SIZE_LENGTH], needed[TEXT_SIZE_LENGTH];
	uint64_t size_max = inherited_file_size_max();
	struct engine_stats stats;

	engine_stats(engine, &stats);
	const uint64_t part_size = (PART_BLOCKS + 1) * stats.block_size; /* with its tables */
	if (!stats.read_only && strcmp(stats.disk_path, "memory") != 0 && size_max < part_size)
		log_warning("nothing can be written: the file size limit is %s, and this store's "
			    "files need up to %s; raise the limit (`ulimit -f`, as root)",
			    text_size(size_max, limit), text_size(part_size, needed));
}

/* It may lack its key or its settings. */
static int refuse_unfinished(struct disk *disk, struct reterr *err)
{
	struct disk_file *marker;

	if (disk_open(disk, STORE_UNFINISHED_PATH, DISK_READ, &marker) < 0)
		return 0;
	disk_close(marker);
	return reterr_set(
		err, -EINPROGRESS,
		"its creation has not finished: repeat `protofs init`, `protofs create` or `protofs cluster create`");
}

static int lock_for_engine(struct store *store, const struct engine_options *options,
			   struct reterr *err)
{
	int r = refuse_unfinished(store->disk, err);
	if (r == 0)
		r = store_lock(store, !options->read_only, err);
	if (r == 0 && store->opened.in_repair && !options->read_only && !store->ends_repair)
		return reterr_set(
			err, -EROFS,
			"the repair of its bucket has not finished: run `protofs fsck --cloud "
			"--repair STORE`. Until then, it can be mounted with -o ro");
	return r;
}

static void upgrade(struct store *store, bool raises, const char *what)
{
	struct reterr why = {};

	const int r = upgrade_files(store->engine, store->disk, raises, &why);
	if (r < 0)
		log_warning("'%s' keeps format %u until its next mount: %s", store->path,
			    FORMAT_PREVIOUS, store_why(&why, r));
	else if (r > 0 && what)
		log_warning(
			"%s '%s' is upgraded to format %u, which earlier versions of protofs refuse",
			what, store->path, FORMAT_CURRENT);
}

void store_upgrade_member(struct store *store, bool leads)
{
	upgrade(store, true, leads ? "all members run this version, so the cluster of" : nullptr);
	properties_format_changed(store->properties);
}

/* A member rises with its cluster, and a clone with its bucket or when it claims that. */
static bool may_raise(const struct store *store, const struct engine_options *options)
{
	return !store->keeps_format && store->opened.role != STORE_MEMBER &&
	       (options->take_over || !store_role_follows(store->opened.role));
}

static int open_engine(struct store *store, const struct engine_options *options,
		       struct reterr *err)
{
	struct reterr cause = {};

	const int r = engine_open(store->disk, options, &cause, &store->engine);
	if (r == 0) {
		engine_free_removed(store->engine);
		warn_of_limit(store->engine);
		upgrade(store, may_raise(store, options), "the store");
		return 0;
	}
	store->engine = nullptr;
	if (r == -ENOENT && superblock_exists(store->disk, nullptr) == 0)
		return reterr_set(err, -EBADMSG,
				  "the store is incomplete: %s; run `protofs fsck --repair STORE`",
				  store_why(&cause, r));
	return explain(r, &cause, err);
}

int store_open(struct store *store, const struct engine_options *options, struct reterr *err)
{
	const int r = lock_for_engine(store, options, err);

	return r < 0 ? r : open_engine(store, options, err);
}

/* The store is locked, because the block cache is inside it. */
static int add_cloud(struct store *store, enum store_cloud_use use,
		     const struct engine_options *options, struct reterr *err)
{
	const struct store_cloud_options cloud = {
		.settings = store->settings,
		.properties = store->properties,
		.store = store_is_memory(store->path) ? nullptr : store->path,
		.block_size = store->opened.block_size,
		.node = store->opened.node,
		.in_cloud = store->opened.in_cloud,
		.read_only = options->read_only,
		.member = options->member != ENGINE_ALONE &&
			  !store_role_follows(store->opened.role),
		.claim = use >= STORE_CLOUD_CLAIM,
		.restoring = use == STORE_CLOUD_RESTORE,
		.freeze_cache = store->in_fsck,
		.report = options->report,
		.report_arg = options->report_arg,
	};
	return store_cloud_new(&cloud, err, &store->cloud);
}

void store_cloud_unknown(uint64_t segments, uint64_t bytes, struct reterr *ret)
{
	char size[TEXT_SIZE_LENGTH];

	(void)reterr_set(ret, -EIO,
			 "%s of %" PRIu64 " segments are only in its bucket, and no bucket is "
			 "configured: restore its " SETTINGS_FILE ", or mount it with --cloud URL",
			 text_size(bytes, size), segments);
}

static int open_with_properties(struct store *store, const struct engine_options *options,
				struct reterr *err)
{
	int r = open_engine(store, options, err);
	if (r == 0)
		properties_attach_superblock(store->properties, store->engine);
	return r;
}

static enum witness_journal journal_state(const struct store *store)
{
	if (!store->opened.lost_journal)
		return WITNESS_JOURNAL_KEPT;
	return store->in_fsck ? WITNESS_JOURNAL_LOST_IN_FSCK : WITNESS_JOURNAL_LOST;
}

static int restore_losses(struct store *store, struct reterr *err)
{
	const int r = cloud_witness_restore(store->engine, store->cloud, journal_state(store), err);
	struct reterr why;

	store->found_current = r > 0;
	if (r == 0 && store->opened.role == STORE_OWNER && !store->in_fsck &&
	    engine_check_writable(store->engine, nullptr) == 0 &&
	    checked_clear(store->path, &why) < 0)
		engine_fence(store->engine, &why);
	return r < 0 ? r : 0;
}

static int open_without_cloud(struct store *store, const char *path,
			      const struct engine_options *options, struct reterr *err)
{
	struct engine_stats stats;
	struct reterr unknown;

	int r = open_with_properties(store, options, err);
	if (r == 0)
		r = restore_losses(store, err);
	if (r < 0)
		return r;
	engine_stats(store->engine, &stats);
	if (!stats.read_only && !stats.segments_remote && !store_is_memory(path) &&
	    settings_copy_follow(path))
		log_warning("'%s': nothing is uploaded, because its " SETTINGS_FILE
			    " is missing: rename " SETTINGS_REMOVED_FILE
			    " to restore it, or delete that file",
			    path);
	if (stats.segments_remote) {
		store_cloud_unknown(stats.segments_remote, stats.bytes_remote, &unknown);
		log_warning("'%s': %s", path, unknown.text);
	}
	return 0;
}

int store_open_with_cloud(struct store *store, enum store_cloud_use use,
			  const struct engine_options *options, struct reterr *err)
{
	const char *path = store->path;
	struct engine_options with = *options;

	int r = lock_for_engine(store, options, err);
	if (r == 0)
		r = store_load_settings(store, err);
	if (r != 0)
		return r;
	const struct settings *settings = store->settings;
	if (!options->read_only && !store_is_memory(path))
		(void)store_files_check(store->disk, path, store->opened.role, STORE_FILES_MOUNT);
	if (properties_new(store_is_memory(path) ? nullptr : path,
			   store->opened.role == STORE_MEMBER, settings, options,
			   &store->properties) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	/* A member refetches lost data from its peers. Its upload journal may be stale. */
	with.witnesses = options->member == ENGINE_ALONE || !settings->cloud;
	if (!settings->cloud)
		return open_without_cloud(store, path, &with, err);
	r = add_cloud(store, use, options, err);
	if (r == 0 && use != STORE_CLOUD_READ)
		r = store_cloud_connect(store->cloud, err);
	if (r < 0)
		return r;
	if (!options->read_only && !store_is_memory(path))
		(void)settings_copy_follow(path);
	store_cloud_engine_options(store->cloud, &with);
	r = open_with_properties(store, &with, err);
	if (r == 0)
		store_cloud_set_engine(store->cloud, store->engine);
	if (r == 0 && with.witnesses)
		r = restore_losses(store, err);
	if (r == 0 && use >= STORE_CLOUD_UPLOAD)
		r = store_cloud_start(store->cloud, store->engine, options->take_over, false, err);
	return r;
}

int store_plan(enum store_purpose purpose, enum store_role role, struct engine_options *ret_options,
	       enum store_cloud_use *ret_use, struct reterr *err)
{
	static const struct {
		enum store_cloud_use use;
		bool changes; /* the filesystem, on behalf of a user */
	} purposes[] = {
		[STORE_FOR_READ] = {STORE_CLOUD_READ, false},
		[STORE_FOR_WRITE] = {STORE_CLOUD_READ, true},
		[STORE_FOR_UPLOAD] = {STORE_CLOUD_UPLOAD, true},
		[STORE_FOR_FETCH] = {STORE_CLOUD_LOOK, false},
		[STORE_FOR_CREATE] = {STORE_CLOUD_CLAIM, false},
		[STORE_FOR_RESTORE] = {STORE_CLOUD_RESTORE, true},
	};
	static const char *const obstacles[] = {
		[STORE_RELEASED] =
			"it has released its bucket, and is read-only: add --claim, or mount it with --claim",
		[STORE_CLONE] =
			"it is a clone and read-only. If its bucket is released, add --claim; otherwise use the owner, or mount it with --take-over",
		[STORE_MEMBER] = "it is a member of a cluster: mount it, and name the mountpoint",
	};
	const bool changes = purposes[purpose].changes;

	*ret_use = purposes[purpose].use;
	*ret_options = (struct engine_options){
		.read_only = purpose == STORE_FOR_READ,
		.strict_root = true, /* a dangling root would be lost when the command exits */
		.member = purpose == STORE_FOR_FETCH && store_role_follows(role) ? ENGINE_FOLLOWER
										 : ENGINE_ALONE,
		.report = changes && *ret_use >= STORE_CLOUD_UPLOAD ? log_event : nullptr,
	};
	return changes && obstacles[role] ? reterr_set(err, -EROFS, "%s", obstacles[role]) : 0;
}

/* A command that waits for the upload reports a fence as its own error. */
static void log_unless_fenced(void *arg, const struct reterr *event)
{
	if (event->code != -EROFS)
		log_event(arg, event);
}

static int open_for(struct store *store, enum store_purpose purpose, struct reterr *err)
{
	struct engine_options options;
	enum store_cloud_use use;

	/* A refusal comes before the lock, whose file records how the last daemon has ended. */
	int r = store_describe(store, &store->opened, err);
	if (r == 0)
		r = store_plan(purpose, store->opened.role, &options, &use, err);
	if (r != 0 || purpose == STORE_FOR_LOOK)
		return r;
	store->keeps_format = purpose == STORE_FOR_FILL;
	if (purpose == STORE_FOR_FILL)
		return store_open(store, &options, err);
	r = store_lock(store, !options.read_only, err);
	if (r != 0 || purpose == STORE_FOR_LOCK)
		return r;
	const bool awaits_upload = purpose == STORE_FOR_UPLOAD;
	r = store_load_settings(store, err);
	if (r == 0 && purpose == STORE_FOR_WRITE &&
	    effective_durability(store->settings, &store->settings->saved.values, false) ==
		    DURABILITY_CLOUD)
		purpose = STORE_FOR_UPLOAD;
	if (r == 0)
		r = store_plan(purpose, store->opened.role, &options, &use, err);
	if (awaits_upload)
		options.report = log_unless_fenced;
	return r != 0 ? r : store_open_with_cloud(store, use, &options, err);
}

int store_begin(const char *path, const struct settings *settings, enum store_purpose purpose,
		struct reterr *err, struct store *ret)
{
	enum disk_path how;

	*ret = (struct store){.path = path, .settings = settings};
	int r = chosen_disk_path(err, &how);
	if (r == 0)
		r = open_disk(path, how, err, &ret->disk);
	if (r == 0 && purpose != STORE_FOR_DISK)
		r = open_for(ret, purpose, err);
	if (r < 0)
		store_abandon(ret);
	return r;
}

int store_finish(struct store *store, struct reterr *err)
{
	store_cloud_stop(store->cloud);
	int r = engine_close(store->engine, err);
	store->engine = nullptr;
	return r;
}

int store_shut(struct store *store, int r, struct reterr *err)
{
	const int closed = store_finish(store, r < 0 ? nullptr : err);

	store_cloud_free(store->cloud);
	store->cloud = nullptr;
	properties_free(store->properties);
	store->properties = nullptr;
	return r < 0 ? r : closed;
}

int store_end(struct store *store, int r, struct reterr *err)
{
	if (r >= 0)
		r = store_shut(store, 0, err);
	store_abandon(store);
	return r;
}

void store_abandon(struct store *store)
{
	store_cloud_stop(store->cloud);
	if (store->engine)
		engine_abandon(store->engine);
	store_cloud_free(store->cloud);
	properties_free(store->properties);
	disk_free(store->disk); /* last: it holds the lock, which also protects the cache */
	if (store->loaded)
		settings_done(store->loaded);
	free(store->loaded);
	*store = (struct store){};
}
