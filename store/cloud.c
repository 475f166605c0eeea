/* Assembles backend, block cache, reader and uploader, and adapts them to the engine and to fs/. */
#include "store/cloud.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <protofs/remote.h>

#include "base/clock.h"
#include "base/waiting.h"
#include "cloud/cloud.h"
#include "cloud/evictor.h"
#include "engine/engine.h"
#include "fs/fs.h"
#include "status/cloud.h"
#include "store/backup_dir.h"
#include "store/cloud_checksums.h"
#include "store/config/effective.h"
#include "store/config/settings.h"
#include "store/corruption.h"
#include "store/key_keeper.h"
#include "store/poller.h"
#include "store/properties.h"
#include "store/segments.h"

#define CACHE_MAX_DEFAULT ((uint64_t)500 * 1000 * 1000)
#define DISK_MIN_ENOUGH ((uint64_t)256 << 20) /* for parts that are smaller than this */

enum {
	CACHE_PART = 10,    /* the default cache_max is disk_max divided by this */
	DISK_PARTS_MIN = 4, /* small parts that must fit into disk_max */
	PART_BLOCKS = 64,
	SPACE_WAIT_MS = 30000,
	FOLLOWER_WAIT_MS = 500, /* an fsync may be waiting for this follower */
	FLUSH_SLICE_MS = 200,
	SPACE_POLL_MS = 10,
	EVICT_EARLY_PART = 8,        /* eviction starts this fraction below the limit */
	CACHE_TEMPORARY_BLOCKS = 64, /* cache size of a read-only store */
	HOST_SIZE = 65,
	REMOTE_NAME_SIZE = 1024,
};

struct store_cloud {
	struct remote_reader reader; /* for the engine: connects lazily, then forwards to BLOCKS */
	struct fs_cloud fs;
	struct store_cloud_options options;
	char *store; /* an owned copy of options.store */

	pthread_mutex_t connecting; /* serializes connecting, which sends no request */
	atomic_bool connected;
	atomic_bool stopping;
	/* Set once, before `connected`. */
	struct block_store *remote;
	struct block_cache *cache;
	struct remote_reader *blocks;

	struct cloud_checksums checksums;
	struct corruption corruption;

	/* Set by store_cloud_start() and cleared by store_cloud_stop(), with no concurrent user. */
	struct store_segments source;
	struct uploader_member member;
	_Atomic(struct engine *) engine;     /* from store_cloud_set_engine on */
	_Atomic(struct uploader *) uploader; /* NULL: nothing is uploaded */
	_Atomic(struct evictor *) evictor;   /* of a member with disk_max */
	struct poller *poller;               /* of a read replica */
};

static struct store_cloud *cloud_of(struct remote_reader *reader)
{
	return (struct store_cloud *)reader;
}

/* ---- Backend, cache and reader --------------------------------------------------------------- */

/* A directory must not be both a backup and a cloud, or `restore` could not identify it. */
static int refuse_backup(const char *url, struct reterr *err)
{
	static const char scheme[] = "file://";
	const size_t length = strlen(scheme);

	if (strncmp(url, scheme, length) != 0 || !backup_dir_is_backup(url + length))
		return 0;
	return reterr_set(err, -EEXIST,
			  "the cloud '%s': it is the backup of a store; name another directory, as "
			  "`cloud =` in the cloud.conf of this one",
			  url);
}

struct cloud_options store_cloud_backend_options(const struct settings *settings)
{
	const struct property_set *values = &settings->saved.values;
	struct cloud_options options = {
		.s3 =
			{
				.endpoint = settings->endpoint,
				.region = settings->region,
				.profile = settings->profile,
				.credentials_file = settings->credentials,
				.ca_bundle = settings->ca_bundle,
				.sse = effective_value(settings, values, PROPERTY_SSE),
				.sse_kms_key = effective_kms_key(settings, values),
				.storage_class =
					effective_value(settings, values, PROPERTY_STORAGE_CLASS),
				.instance_role = settings->instance_role == OPTION_YES,
				.virtual_host = settings->virtual_host == OPTION_YES,
			},
		.codec = {.encrypt = settings->format.encrypted,
			  .compress = settings->format.compressed},
	};

	memcpy(options.codec.key, settings->format.key.bytes, sizeof(options.codec.key));
	return options;
}

static void storage_now(void *properties, struct cloud_storage *ret)
{
	*ret = properties_policy(properties).storage;
}

static int open_remote(const struct settings *settings, struct properties *properties,
		       enum store_cloud_open_mode how, struct reterr *err, struct block_store **ret)
{
	struct cloud_options options = store_cloud_backend_options(settings);
	const struct bucket_format *format = &settings->format;
	struct reterr cause = {0};

	if (format->unusable.code)
		return reterr_set(err, format->unusable.code, "%s", format->unusable.text);
	options.s3.storage = properties ? storage_now : NULL;
	options.s3.storage_arg = properties;
	options.make = how == STORE_CLOUD_CREATE;
	options.await = how == STORE_CLOUD_AWAIT;
	int r = options.make ? refuse_backup(settings->cloud, err) : 0;
	if (r < 0)
		return r;
	r = cloud_open(settings->cloud, &options, &cause, ret);
	return r < 0 ? reterr_set(err, r, "the cloud '%s': %.280s", settings->cloud,
				  cause.text[0] ? cause.text : strerror(-r))
		     : 0;
}

static bool cache_is_temporary(const struct store_cloud *cloud)
{
	return cloud->options.read_only || !cloud->options.store;
}

int store_cloud_open_remote(const struct settings *settings, enum store_cloud_open_mode how,
			    struct reterr *err, struct block_store **ret)
{
	return open_remote(settings, NULL, how, err, ret);
}

static uint64_t cache_max(const struct store_cloud *cloud)
{
	const struct settings *settings = cloud->options.settings;
	if (settings->cache_max)
		return settings->cache_max;
	return settings->disk_max ? settings->disk_max / CACHE_PART : CACHE_MAX_DEFAULT;
}

/* Decrypted blocks never reach a disk outside the store. */
static const char *cache_directory(const struct store_cloud *cloud)
{
	const char *tmpdir = getenv("TMPDIR");

	if (!cache_is_temporary(cloud) || cloud->options.settings->format.encrypted)
		return cloud->options.store;
	return tmpdir && *tmpdir ? tmpdir : "/tmp";
}

static int open_cache(struct store_cloud *cloud, struct reterr *err)
{
	const struct settings *settings = cloud->options.settings;
	const bool temporary = cache_is_temporary(cloud);
	char number[DECIMAL_SIZE];
	const struct block_cache_options options = {
		.dir = cache_directory(cloud),
		.lent = temporary ? cloud->options.store : NULL,
		.temporary = temporary,
		.server = settings_server_id(settings, cloud->options.node, number),
		.size_max = temporary ? CACHE_TEMPORARY_BLOCKS * cloud->options.block_size
				      : cache_max(cloud),
		.block_size = cloud->options.block_size,
		.keep_all = cloud->options.keep_all,
	};
	return block_cache_open(&options, cloud->remote, err, &cloud->cache);
}

/* The result of block_cache_close. */
static int disconnect(struct store_cloud *cloud)
{
	cloud_reader_free(cloud->blocks);
	int r = block_cache_close(cloud->cache);
	block_store_free(cloud->remote);
	cloud->blocks = NULL;
	cloud->cache = NULL;
	cloud->remote = NULL;
	return r;
}

static uint64_t segment_length(void *arg, const struct uuid *uuid)
{
	struct store_cloud *cloud = arg;
	struct engine *engine = atomic_load(&cloud->engine);
	struct engine_segment *segment = engine ? engine_segment_find_readable(engine, uuid) : NULL;
	struct engine_segment_info info;

	if (!segment)
		return UINT64_MAX;
	engine_segment_info(engine, segment, &info);
	return info.durable;
}

/* The engine has checksums of the segments that were written here, but not of inherited ones. */
static bool lacks_checksums(void *arg, const struct uuid *uuid, uint64_t *ret_length)
{
	struct store_cloud *cloud = arg;
	struct engine *engine = atomic_load(&cloud->engine);
	struct engine_segment *segment = engine ? engine_segment_find_readable(engine, uuid) : NULL;
	struct engine_segment_info info;

	if (!segment)
		return cloud->store !=
		       NULL; /* a restore has no store yet, and verifies as it copies */
	engine_segment_info(engine, segment, &info);
	*ret_length = info.durable;
	return info.inherited;
}

void store_cloud_set_engine(struct store_cloud *cloud, struct engine *engine)
{
	atomic_store(&cloud->engine, engine);
}

static int connect_parts(struct store_cloud *cloud, struct reterr *err)
{
	const struct cloud_reader_options options = {
		.block_size = cloud->options.block_size,
		.chunks = !cloud->options.keep_all,
		.length = segment_length,
		.length_arg = cloud,
	};

	enum store_cloud_open_mode how = STORE_CLOUD_CREATE;
	if (cloud->options.in_cloud || cloud->options.member)
		how = STORE_CLOUD_AWAIT;
	else if (cloud->options.read_only)
		how = STORE_CLOUD_EXISTING;
	int r = open_remote(cloud->options.settings, cloud->options.properties, how, err,
			    &cloud->remote);
	if (r == 0 && cloud->store && cloud->options.settings->format.encrypted)
		r = key_keeper_new(cloud->remote, cloud->store, cloud->options.read_only,
				   &cloud->options.settings->format, &cloud->remote);
	if (r == 0)
		r = manifest_verifier_new(cloud->remote, lacks_checksums, cloud, &cloud->remote);
	if (r < 0) {
		cloud->remote = NULL;
		return r;
	}
	r = open_cache(cloud, err);
	if (r < 0)
		cloud->cache = NULL;
	if (r == 0)
		r = cloud_reader_new(cloud->cache, cloud->remote, &options, &cloud->blocks);
	if (r < 0) {
		cloud->blocks = NULL;
		(void)disconnect(cloud);
		return err && err->code ? r : reterr_set(err, r, "the cloud: %s", strerror(-r));
	}
	return 0;
}

int store_cloud_connect(struct store_cloud *cloud, struct reterr *err)
{
	int r = 0;

	if (atomic_load(&cloud->connected))
		return 0;
	(void)pthread_mutex_lock(&cloud->connecting);
	if (!atomic_load(&cloud->connected)) {
		r = atomic_load(&cloud->stopping)
			    ? reterr_set(err, -ECANCELED, "it is being closed")
			    : connect_parts(cloud, err);
		atomic_store(&cloud->connected, r == 0);
	}
	(void)pthread_mutex_unlock(&cloud->connecting);
	return r;
}

int store_cloud_remote(struct store_cloud *cloud, struct reterr *err, struct block_store **ret)
{
	int r = store_cloud_connect(cloud, err);
	if (r == 0)
		*ret = cloud->remote;
	return r;
}

/* ---- The engine's reader -------------------------------------------------------------------- */

/*
 * Maps -ENOENT to -EIO where a missing object does not prove data loss: an empty bucket may be on
 * the wrong server. Callers would otherwise report corruption or discard the data.
 */
static int classify_missing(struct store_cloud *cloud, const struct uuid *segment, int r,
			    struct reterr *err)
{
	struct reterr why = {0};

	if (r != -ENOENT || !cloud->options.in_cloud)
		return r;
	if (cloud_check_remote(cloud->remote, &why) == -ENOMEDIUM)
		return reterr_set(err, -EIO, "%s", why.text);
	if (cloud_is_removed(cloud->remote, segment))
		return reterr_set(
			err, -EIO,
			"the store that uploads there has removed these bytes since this "
			"clone was made or updated: `protofs mount -o follow` keeps it up to date");
	return r;
}

static int reader_read(struct remote_reader *reader, const struct uuid *segment, void *data,
		       size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	struct store_cloud *cloud = cloud_of(reader);
	waiting_begin();
	int r = store_cloud_connect(cloud, err);
	if (r == 0)
		r = cloud->blocks->ops->read(cloud->blocks, segment, data, size, offset, ret, err);
	corruption_note(&cloud->corruption, segment, offset, size, r, err);
	return classify_missing(cloud, segment, r, err);
}

static int reader_read_unverified(struct remote_reader *reader, const struct uuid *segment,
				  void *data, size_t size, uint64_t offset, size_t *ret,
				  struct reterr *err)
{
	struct store_cloud *cloud = cloud_of(reader);
	waiting_begin();
	int r = store_cloud_connect(cloud, err);
	if (r == 0)
		r = cloud->blocks->ops->read_unverified(cloud->blocks, segment, data, size, offset,
							ret, err);
	return classify_missing(cloud, segment, r, err);
}

static int reader_frame_before(struct remote_reader *reader, const struct uuid *segment,
			       uint64_t offset, uint64_t *ret, struct reterr *err)
{
	struct store_cloud *cloud = cloud_of(reader);
	waiting_begin();
	int r = store_cloud_connect(cloud, err);
	return r < 0 ? r
		     : cloud->blocks->ops->frame_before(cloud->blocks, segment, offset, ret, err);
}

/* Stops the backend first, so that a hung fetch releases the readers that wait for it. */
static void reader_stop(struct remote_reader *reader)
{
	struct store_cloud *cloud = cloud_of(reader);

	atomic_store(&cloud->stopping, true);
	(void)pthread_mutex_lock(&cloud->connecting);
	bool connected = atomic_load(&cloud->connected);
	(void)pthread_mutex_unlock(&cloud->connecting);
	if (!connected)
		return;
	block_store_stop(cloud->remote);
	block_cache_stop(cloud->cache);
	cloud->blocks->ops->stop(cloud->blocks);
}

static const struct remote_reader_ops reader_ops = {
	.read = reader_read,
	.frame_before = reader_frame_before,
	.stop = reader_stop,
	.read_unverified = reader_read_unverified,
};

struct remote_reader *store_cloud_reader(struct store_cloud *cloud)
{
	return &cloud->reader;
}

/* ---- struct fs_cloud ------------------------------------------------------------------------- */

static enum cloud_state state_of(enum uploader_state state)
{
	switch (state) {
	case UPLOADER_IDLE:
		return CLOUD_IDLE;
	case UPLOADER_BUSY:
		return CLOUD_BUSY;
	case UPLOADER_WAITING:
		return CLOUD_WAITING;
	case UPLOADER_PAUSED:
		return CLOUD_PAUSED;
	case UPLOADER_FENCED:
		return CLOUD_FENCED;
	case UPLOADER_FAILED:
		break;
	}
	return CLOUD_FAILED;
}

static void add_upload(const struct store_cloud *cloud, struct cloud_status *ret)
{
	struct uploader_status status = {0};

	uploader_status(cloud->uploader, &status);
	ret->state = state_of(status.state);
	ret->bytes_behind = status.bytes_behind;
	ret->ms_behind = status.ms_behind;
	ret->bytes_uploaded = status.bytes_uploaded;
	ret->blocks_uploaded = status.blocks_uploaded;
	ret->deltas_uploaded = status.deltas_uploaded;
	ret->manifests = status.manifests;
	ret->manifest = status.manifest;
	ret->root_seq = status.root_seq;
	ret->in_flight = status.in_flight;
	ret->segments_removed = status.removed;
	ret->bytes_removed = status.bytes_removed;
	ret->retry_ms = status.retry_ms;
	ret->conditional = status.conditional;
	ret->error = status.error;
}

static void fs_status(void *arg, struct cloud_status *ret)
{
	struct store_cloud *cloud = arg;
	const struct settings *settings = cloud->options.settings;
	struct block_cache_status cache = {0};

	*ret = (struct cloud_status){
		.durability =
			option_durability_name(properties_durability(cloud->options.properties)),
		.state = CLOUD_READING,
		.encrypted = settings->format.encrypted,
		.compressed = settings->format.compressed,
	};
	(void)snprintf(ret->url, sizeof(ret->url), "%s", settings->cloud);
	block_store_status(cloud->remote, &ret->remote);
	corruption_get(&cloud->corruption, &ret->corrupt);
	ret->conditional = ret->remote.conditional;
	if (cloud->uploader)
		add_upload(cloud, ret);
	if (cloud->poller)
		poller_status(cloud->poller, ret);
	cloud_status_detect_outage(ret, clock_now_ms());
	block_cache_status(cloud->cache, &cache);
	ret->cache_hits = cache.hits;
	ret->cache_misses = cache.misses;
	ret->cache_evictions = cache.evictions;
	ret->cache_damaged = cache.damaged;
	ret->cache_blocks = cache.blocks;
	ret->cache_bytes = cache.bytes;
	ret->cache_size_max = cache.size_max;
	ret->cache_read_ahead = cache.read_ahead;
	ret->cache_from_peers = cache.from_peers;
}

static uint64_t fs_safe_length(void *arg, const struct uuid *segment)
{
	struct store_cloud *cloud = arg;
	struct engine_segment_info info;

	if (cloud->uploader) {
		struct remote_keeper *keeper = uploader_keeper(cloud->uploader);
		return keeper->ops->safe_length(keeper, segment);
	}
	/* Without an uploader, only inherited segments are known to be in the remote. */
	struct engine_segment *found = engine_segment_find(cloud->engine, segment);
	if (!found)
		return 0;
	engine_segment_info(cloud->engine, found, &info);
	return info.inherited ? info.durable : 0;
}

static uint64_t fs_safe_root(void *arg)
{
	struct store_cloud *cloud = arg;
	struct engine_stats stats;

	if (cloud->uploader) {
		struct remote_keeper *keeper = uploader_keeper(cloud->uploader);
		return keeper->ops->safe_root(keeper);
	}
	engine_stats(cloud->engine, &stats);
	return stats.clone ? stats.roots_last : 0;
}

static bool fs_knows(void *arg, const struct uuid *segment)
{
	struct store_cloud *cloud = arg;
	return cloud->uploader && uploader_knows(cloud->uploader, segment);
}

bool store_cloud_checksum(struct store_cloud *cloud, const struct uuid *segment, uint64_t length,
			  struct hash *ret)
{
	return store_cloud_connect(cloud, NULL) == 0 &&
	       cloud_checksums_find(&cloud->checksums, cloud->remote, segment, length, ret);
}

static bool fs_checksum(void *arg, const struct uuid *segment, uint64_t length, struct hash *ret)
{
	return store_cloud_checksum(arg, segment, length, ret);
}

static int flush(struct store_cloud *cloud, uint64_t timeout_ms, const struct remote_caller *caller,
		 struct reterr *err)
{
	if (!cloud->uploader)
		return reterr_set(err, -EROFS,
				  "this mount is read-only and uploads nothing to '%s'",
				  cloud->options.settings->cloud);
	int r = properties_check_known(cloud->options.properties, err);
	return r < 0 ? r : uploader_flush(cloud->uploader, timeout_ms, caller, err);
}

int store_cloud_flush_all(struct store_cloud *cloud, struct reterr *err)
{
	struct cloud_status status;
	int r;

	do {
		r = flush(cloud, FLUSH_SLICE_MS, NULL, err);
		fs_status(cloud, &status);
	} while (r == -ETIMEDOUT && status.state != CLOUD_PAUSED && status.state != CLOUD_FAILED);
	if (r != -ETIMEDOUT)
		return r;
	return reterr_set(err, r, "%s", status.error.text[0] ? status.error.text : strerror(-r));
}

static int fs_flush(void *arg, const struct remote_caller *caller, struct reterr *err)
{
	return flush(arg, UINT64_MAX, caller, err);
}

static int fs_note_gaps(void *arg, const struct uuid *segment, struct reterr *err)
{
	struct store_cloud *cloud = arg;
	return cloud->uploader ? uploader_note_gaps(cloud->uploader, segment, err)
			       : reterr_set(err, -EROFS, "this mount is read-only");
}

static int fs_accept_empty(void *arg, struct reterr *err)
{
	struct store_cloud *cloud = arg;
	return cloud->uploader ? uploader_accept_empty(cloud->uploader, err)
			       : reterr_set(err, -EROFS, "this mount is read-only");
}

static int fs_warm(void *arg, const struct uuid *segment, uint64_t position, struct reterr *err)
{
	struct store_cloud *cloud = arg;
	waiting_begin();
	int r = store_cloud_connect(cloud, err);
	if (r == 0)
		r = cloud_reader_warm(cloud->blocks, segment, position, err);
	return classify_missing(cloud, segment, r, err);
}

static void fs_stop_waiting(void *arg)
{
	struct store_cloud *cloud = arg;
	if (cloud->uploader) {
		struct remote_keeper *keeper = uploader_keeper(cloud->uploader);
		keeper->ops->stop(keeper);
	}
	reader_stop(&cloud->reader);
}

const struct fs_cloud *store_cloud_fs(struct store_cloud *cloud)
{
	return &cloud->fs;
}

/* ---- Lifecycle ------------------------------------------------------------------------------- */

int store_cloud_check_sizes(const struct settings *settings, uint64_t block_size,
			    struct reterr *err)
{
	/* Large open parts are sealed early, so one full part is enough of them. */
	const uint64_t part = PART_BLOCKS * block_size;
	const uint64_t parts_min = DISK_PARTS_MIN * part <= DISK_MIN_ENOUGH ? DISK_PARTS_MIN * part
				   : part > DISK_MIN_ENOUGH                 ? part
									    : DISK_MIN_ENOUGH;
	const uint64_t disk_max = settings->disk_max;

	if (disk_max == 0 || (disk_max >= parts_min && disk_max - parts_min >= settings->cache_max))
		return 0;
	return reterr_set(err, -EINVAL,
			  "disk_max is %" PRIu64 " bytes, of which cache_max takes %" PRIu64
			  ", but with blocks of %" PRIu64 " at least %" PRIu64
			  " must be left: open parts cannot be evicted",
			  disk_max, settings->cache_max, block_size, parts_min);
}

int store_cloud_new(const struct store_cloud_options *options, struct reterr *err,
		    struct store_cloud **ret)
{
	int r = store_cloud_check_sizes(options->settings, options->block_size, err);
	if (r < 0)
		return r;

	struct store_cloud *cloud = calloc(1, sizeof(*cloud));
	char *store = options->store ? strdup(options->store) : NULL;
	if (!cloud || (options->store && !store)) {
		free(store);
		free(cloud);
		return reterr_set(err, -ENOMEM, "out of memory");
	}
	cloud->options = *options;
	cloud->options.store = cloud->store = store;
	cloud->reader.ops = &reader_ops;
	cloud->fs = (struct fs_cloud){
		.status = fs_status,
		.safe_length = fs_safe_length,
		.safe_root = fs_safe_root,
		.knows = fs_knows,
		.sum = fs_checksum,
		.flush = fs_flush,
		.note_gaps = fs_note_gaps,
		.accept_empty = fs_accept_empty,
		.warm = fs_warm,
		.stop = fs_stop_waiting,
		.arg = cloud,
	};
	(void)pthread_mutex_init(&cloud->connecting, NULL);
	corruption_init(&cloud->corruption);
	cloud_checksums_init(&cloud->checksums);
	*ret = cloud;
	return 0;
}

/* The share of disk_max that the cache leaves for segments. 0: no limit. */
static uint64_t parts_max(const struct store_cloud *cloud)
{
	uint64_t disk_max = cloud->options.settings->disk_max;
	return disk_max ? disk_max - cache_max(cloud) : 0;
}

/* Blocks an append at disk_max until eviction frees space. -ENOSPC at once if the cloud fails. */
static int wait_for_space(void *arg)
{
	struct store_cloud *cloud = arg;
	struct engine *engine = atomic_load(&cloud->engine);
	const unsigned wait_ms = atomic_load(&cloud->uploader) ? SPACE_WAIT_MS : FOLLOWER_WAIT_MS;
	uint64_t uploaded = 0;

	waiting_begin();
	for (unsigned waited_ms = 0; waited_ms < wait_ms; waited_ms += SPACE_POLL_MS) {
		struct uploader_status status = {0};
		struct uploader *uploader = atomic_load(&cloud->uploader);
		struct evictor *evictor = atomic_load(&cloud->evictor);
		if (!engine || (!uploader && !evictor) || atomic_load(&cloud->stopping))
			return -ENOSPC;
		if (uploader)
			uploader_status(uploader, &status);
		if (status.held_up || (evictor && !evictor_wake(evictor)))
			return -ENOSPC;
		/* A whole part must be uploaded before it can go. The limit bounds that backlog. */
		if (status.bytes_uploaded != uploaded && evictor)
			waited_ms = 0;
		uploaded = status.bytes_uploaded;
		clock_sleep_ms(SPACE_POLL_MS);
		if (engine_disk_used(engine) <= parts_max(cloud))
			return 0;
	}
	return -ENOSPC;
}

void store_cloud_engine_options(struct store_cloud *cloud, struct engine_options *ret)
{
	ret->reader = &cloud->reader;
	ret->disk_max = parts_max(cloud);
	ret->wait_for_room = wait_for_space;
	ret->room_arg = cloud;
}

int store_cloud_start(struct store_cloud *cloud, struct engine *engine, bool take_over,
		      bool take_back, struct reterr *err)
{
	const struct settings *settings = cloud->options.settings;
	struct engine_stats stats;
	char host[HOST_SIZE] = "", remote[REMOTE_NAME_SIZE];

	engine_stats(engine, &stats);
	if (stats.read_only)
		return 0;
	/* If this fails, the uploader stays held until the mount has its metadata. */
	(void)!properties_learn(cloud->options.properties, engine, NULL);
	(void)snprintf(remote, sizeof(remote), "%s %s", settings->cloud,
		       settings->endpoint ? settings->endpoint : "");
	if (gethostname(host, sizeof(host) - 1) < 0)
		host[0] = '\0';
	/* A member has an evictor instead. */
	const uint64_t disk_max = cloud->options.member ? 0 : parts_max(cloud);
	const struct uploader_options options = {
		.block_size = stats.block_size,
		.transfers = (unsigned)settings->transfers,
		.bandwidth = settings->bandwidth,
		/* Start early, so that concurrent writes still find space. */
		.disk_max = disk_max - disk_max / EVICT_EARLY_PART,
		.store = stats.store,
		.host = host,
		.remote_name = remote,
		.take_over = take_over,
		.take_back = take_back,
		.claim = cloud->options.claim,
		.member = cloud->member,
		.held = true,
		.report = cloud->options.report,
		.report_arg = cloud->options.report_arg,
	};
	store_segments_init(&cloud->source, engine);
	struct uploader *uploader = NULL;
	int r = uploader_start(&cloud->source.source, cloud->remote, &options, err, &uploader);
	if (r < 0)
		return r;
	atomic_store(&cloud->uploader, uploader);
	properties_attach_uploader(cloud->options.properties, engine, uploader);
	return 0;
}

int store_cloud_start_member(struct store_cloud *cloud, struct engine *engine,
			     const struct uploader_member *member, bool take_over,
			     void (*report)(void *arg, const struct reterr *event),
			     struct reterr *err)
{
	cloud->member = *member;
	cloud->options.report = report;
	cloud->options.report_arg = NULL;
	return store_cloud_start(cloud, engine, take_over, false, err);
}

int store_cloud_start_replica(struct store_cloud *cloud, void (*applied)(void *arg),
			      struct reterr *err)
{
	const struct poller_options options = {.engine = cloud->engine,
					       .remote = cloud->remote,
					       .path = cloud->store,
					       .applied = applied,
					       .report = cloud->options.report,
					       .arg = cloud->options.report_arg};

	const int r = poller_start(&options, &cloud->poller);
	return r < 0 ? reterr_set(err, r, "cannot start to follow: %s", strerror(-r)) : 0;
}

int store_cloud_start_tier(struct store_cloud *cloud, struct remote_reader *peers,
			   struct reterr *err)
{
	const struct evictor_options options = {.block_size = cloud->options.block_size,
						.disk_max = parts_max(cloud),
						.uploader = cloud->uploader,
						.report = cloud->options.report,
						.report_arg = cloud->options.report_arg};
	struct evictor *evictor = NULL;

	block_cache_set_peers(cloud->cache, peers);
	if (options.disk_max == 0)
		return 0;
	if (!options.uploader)
		store_segments_init(&cloud->source, cloud->engine);
	const int r = evictor_start(&cloud->source.source, cloud->remote, &options, &evictor);
	atomic_store(&cloud->evictor, evictor);
	return r < 0 ? reterr_set(err, r, "cannot start to evict: %s", strerror(-r)) : 0;
}

int store_cloud_read_cached(struct store_cloud *cloud, const struct uuid *segment, void *data,
			    size_t size, uint64_t offset, size_t *ret)
{
	return cloud_reader_read_cached(cloud->blocks, segment, data, size, offset, ret);
}

uint64_t store_cloud_holds(struct store_cloud *cloud, const struct source_segment *segment)
{
	struct uploader *uploader = atomic_load(&cloud->uploader);
	return uploader ? uploader_holds(uploader, segment) : 0;
}

void store_cloud_end_upload(struct store_cloud *cloud)
{
	evictor_free(atomic_exchange(&cloud->evictor, NULL));
	if (!cloud->uploader)
		return;
	properties_attach_uploader(cloud->options.properties, cloud->engine, NULL);
	uploader_free(cloud->uploader);
	cloud->uploader = NULL;
}

void store_cloud_stop(struct store_cloud *cloud)
{
	if (!cloud)
		return;
	fs_stop_waiting(cloud);
	poller_free(cloud->poller);
	cloud->poller = NULL;
	store_cloud_end_upload(cloud);
}

int store_cloud_free(struct store_cloud *cloud)
{
	if (!cloud)
		return 0;
	int r = disconnect(cloud);
	cloud_checksums_done(&cloud->checksums);
	(void)pthread_mutex_destroy(&cloud->connecting);
	corruption_done(&cloud->corruption);
	free(cloud->store);
	free(cloud);
	return r;
}
