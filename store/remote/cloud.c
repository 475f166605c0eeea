/* Assembles backend, block cache, reader and uploader, and starts and stops them. */
#include "store/remote/cloud.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <protofs/remote.h>

#include "base/clock.h"
#include "cloud/cloud.h"
#include "cloud/evictor.h"
#include "cloud/manifest/timeline.h"
#include "cloud/read/block_cache_ranges.h"
#include "cloud/upload/claim.h"
#include "cloud/upload/owner_check.h"
#include "cloud/upload/pressure.h"
#include "cloud/usage/metering.h"
#include "engine/damage.h"
#include "engine/engine.h"
#include "engine/resident.h"
#include "engine/retention.h"
#include "fs/cache/pin_list.h"
#include "process/log.h"
#include "store/config/settings.h"
#include "store/follow/poller.h"
#include "store/remote/key_monitor.h"
#include "store/remote/private.h"
#include "store/remote/properties.h"

constexpr int CACHE_TEMPORARY_BLOCKS = 64; /* cache size of a read-only store */
constexpr int REMOTE_NAME_SIZE = 1024;
constexpr int CLAIM_POLL_MS = 5;

/* ---- Backend, cache and reader --------------------------------------------------------------- */

bool store_cloud_cache_is_temporary(const struct store_cloud *cloud)
{
	return cloud->options.read_only || cloud->options.freeze_cache || !cloud->options.store;
}

/* Decrypted blocks never reach a disk outside the store. */
static const char *cache_directory(const struct store_cloud *cloud)
{
	const char *tmpdir = getenv("TMPDIR");

	if (!store_cloud_cache_is_temporary(cloud) || cloud->options.settings->format.encrypted)
		return cloud->options.store;
	return tmpdir && *tmpdir ? tmpdir : "/tmp";
}

static bool is_removed(void *arg, const struct uuid *uuid)
{
	struct store_cloud *cloud = arg;

	mutex_lock(&cloud->engine_lock);
	struct engine *engine = atomic_load(&cloud->engine);
	const bool removed = engine && !engine_segment_find_readable(engine, uuid);
	mutex_unlock(&cloud->engine_lock);
	return removed;
}

static int open_cache(struct store_cloud *cloud, struct reterr *err)
{
	const struct settings *settings = cloud->options.settings;
	const bool temporary = store_cloud_cache_is_temporary(cloud);
	char number[DECIMAL_SIZE];
	const struct block_cache_options options = {
		.dir = cache_directory(cloud),
		.lent = temporary ? cloud->options.store : nullptr,
		.temporary = temporary,
		.server = settings_server_id(settings, cloud->options.node, number),
		.size_max = temporary ? CACHE_TEMPORARY_BLOCKS * cloud->options.block_size
				      : store_cloud_cache_max(settings, cloud->store),
		.budget = temporary || settings->cache_max ? nullptr : store_cloud_cache_budget,
		.is_removed = is_removed,
		.budget_arg = cloud,
		.block_size = cloud->options.block_size,
		.transfers = (unsigned)settings->transfers,
	};
	return block_cache_open(&options, cloud->remote, err, &cloud->cache);
}

static void disconnect(struct store_cloud *cloud)
{
	if (cloud->remote) /* prefetches may be waiting for their turn */
		block_store_stop(cloud->remote);
	cloud_reader_free(cloud->blocks);
	block_cache_close(cloud->cache);
	block_store_free(cloud->remote);
	cloud->blocks = nullptr;
	cloud->cache = nullptr;
	cloud->remote = nullptr;
}

/* The cache's workers call this, and they outlive the engine. */
static bool find_segment(struct store_cloud *cloud, const struct uuid *uuid,
			 struct engine_segment_info *ret)
{
	mutex_lock(&cloud->engine_lock);
	struct engine *engine = atomic_load(&cloud->engine);
	struct engine_segment *segment = engine ? engine_segment_find_readable(engine, uuid)
						: nullptr;
	if (segment)
		engine_segment_info(engine, segment, ret);
	mutex_unlock(&cloud->engine_lock);
	return segment != nullptr;
}

static uint64_t segment_length(void *arg, const struct uuid *uuid)
{
	struct engine_segment_info info;

	return find_segment(arg, uuid, &info) ? info.durable : UINT64_MAX;
}

static bool has_lost(struct store_cloud *cloud, const struct segment_range *range)
{
	mutex_lock(&cloud->engine_lock);
	struct engine *engine = atomic_load(&cloud->engine);
	const bool lost = engine && engine_damage_find(engine, ENGINE_DAMAGE_LOST, range, nullptr);
	mutex_unlock(&cloud->engine_lock);
	return lost;
}

static bool table_has_failed(struct store_cloud *cloud, const struct uuid *uuid)
{
	mutex_lock(&cloud->engine_lock);
	struct engine *engine = atomic_load(&cloud->engine);
	const struct engine_segment *segment = engine ? engine_segment_find_readable(engine, uuid)
						      : nullptr;
	const bool failed = segment && engine_table_has_failed(segment);
	mutex_unlock(&cloud->engine_lock);
	return failed;
}

uint64_t store_cloud_generation(struct store_cloud *cloud)
{
	struct engine_stats stats = {};

	mutex_lock(&cloud->engine_lock);
	struct engine *engine = atomic_load(&cloud->engine);
	if (engine)
		engine_stats(engine, &stats);
	mutex_unlock(&cloud->engine_lock);
	return stats.parts_evicted;
}

/* The engine has checksums of the segments that were written here, unless a table has failed. */
static bool lacks_checksums(void *arg, const struct uuid *uuid, uint64_t *ret_length,
			    uint64_t *ret_generation)
{
	struct store_cloud *cloud = arg;
	struct engine_segment_info info;

	/* A restore has no store yet, and verifies as it copies. */
	if (!find_segment(cloud, uuid, &info))
		return cloud->store != nullptr;
	*ret_length = info.durable;
	*ret_generation = info.inherited ? store_cloud_generation(cloud) : 0;
	/* A manifest's checksum cannot verify the bytes around a lost range. */
	return (info.inherited || table_has_failed(cloud, uuid)) &&
	       !has_lost(cloud, &(struct segment_range){*uuid, 0, info.durable});
}

void store_cloud_set_engine(struct store_cloud *cloud, struct engine *engine)
{
	CLEANUP(buf_done) struct buf pins = {};

	/* Eviction may start before the mount does. */
	if (engine && cloud->store && pin_list_load(cloud->store, &pins) == 0)
		engine_require_surveys(engine, pins.size > 0);
	if (engine && !store_cloud_cache_is_temporary(cloud))
		engine_set_cache(engine, &cloud->sharing);
	mutex_lock(&cloud->engine_lock);
	atomic_store(&cloud->engine, engine);
	mutex_unlock(&cloud->engine_lock);
	store_cloud_fit_cache(cloud, 0);
}

static int connect_parts(struct store_cloud *cloud, struct reterr *err)
{
	const struct cloud_reader_options options = {
		.block_size = cloud->options.block_size,
		.chunks = true,
		.length = segment_length,
		.length_arg = cloud,
	};

	enum store_cloud_open_mode how = STORE_CLOUD_CREATE;
	if (cloud->options.in_cloud || cloud->options.member)
		how = STORE_CLOUD_AWAIT;
	else if (cloud->options.read_only)
		how = STORE_CLOUD_EXISTING;
	int r = store_cloud_open_live(cloud->options.settings, cloud->options.properties, how, err,
				      &cloud->remote);
	if (r == 0 && cloud->store)
		metering_load(cloud->remote, cloud->store);
	if (r == 0 && cloud->store && cloud->options.settings->format.encrypted)
		r = key_monitor_new(cloud->remote, cloud->store, cloud->options.read_only,
				    &cloud->options.settings->format, &cloud->remote);
	if (r == 0)
		r = manifest_verifier_new(cloud->remote, lacks_checksums, cloud, &cloud->remote);
	if (r < 0) {
		cloud->remote = nullptr;
		return r;
	}
	r = open_cache(cloud, err);
	if (r < 0)
		cloud->cache = nullptr;
	if (r == 0)
		r = cloud_reader_new(cloud->cache, cloud->remote, &options, &cloud->blocks);
	if (r < 0) {
		cloud->blocks = nullptr;
		disconnect(cloud);
		return err && err->code
			       ? r
			       : reterr_set(err, r, "cannot open the bucket: %s", strerror(-r));
	}
	return 0;
}

int store_cloud_connect(struct store_cloud *cloud, struct reterr *err)
{
	int r = 0;

	if (atomic_load(&cloud->connected))
		return 0;
	mutex_lock(&cloud->connecting);
	if (!atomic_load(&cloud->connected)) {
		r = atomic_load(&cloud->stopping)
			    ? reterr_set(err, -ECANCELED, "it is being closed")
			    : connect_parts(cloud, err);
		atomic_store(&cloud->connected, r == 0);
	}
	mutex_unlock(&cloud->connecting);
	return r;
}

int store_cloud_remote(struct store_cloud *cloud, struct reterr *err, struct block_store **ret)
{
	int r = store_cloud_connect(cloud, err);
	if (r == 0)
		*ret = cloud->remote;
	return r;
}

/* ---- Lifecycle ------------------------------------------------------------------------------- */

static void announce_eviction(void *arg)
{
	const struct store_cloud *cloud = arg;

	log_warning(
		"the disk of '%s' is running short, so uploaded data is now evicted from it and "
		"read from the bucket on demand. disk_max=SIZE sets a limit, and disk_max=off "
		"keeps all data local",
		cloud->store ? cloud->store : "mem:");
}

int store_cloud_new(const struct store_cloud_options *options, struct reterr *err,
		    struct store_cloud **ret)
{
	int r = store_cloud_check_sizes(options->settings, options->block_size, err);
	if (r < 0)
		return r;

	struct store_cloud *cloud = calloc(1, sizeof(*cloud));
	char *store = options->store ? strdup(options->store) : nullptr;
	if (!cloud || (options->store && !store)) {
		free(store);
		free(cloud);
		return reterr_set(err, -ENOMEM, "out of memory");
	}
	cloud->options = *options;
	cloud->options.store = cloud->store = store;
	cloud->reader.ops = &store_cloud_reader_ops;
	store_cloud_init_fs(cloud);
	mutex_init(&cloud->connecting, "store.cloud.connecting");
	mutex_init(&cloud->engine_lock, "store.cloud.engine");
	mutex_init(&cloud->backpressure.lock, "store.cloud.backpressure");
	cloud->eviction =
		(struct engine_eviction){.automatic = options->settings->disk_max == LIMIT_AUTO,
					 .begins = announce_eviction,
					 .throttle = backpressure_throttle};
	store_cloud_init_budget(cloud);
	corruption_init(&cloud->corruption);
	cloud_checksums_init(&cloud->checksums);
	if (!options->read_only)
		store_cloud_warn_of_size(cloud);
	if (options->properties)
		properties_attach_limits(options->properties, store_cloud_change_limits, cloud);
	*ret = cloud;
	return 0;
}

void store_cloud_expect(struct store_cloud *cloud, const struct cloud_position *position)
{
	cloud->expected = *position;
}

void store_cloud_allow_refill(struct store_cloud *cloud)
{
	cloud->may_refill = true;
}

void store_cloud_skip_audit(struct store_cloud *cloud)
{
	cloud->skips_audit = true;
}

int store_cloud_start(struct store_cloud *cloud, struct engine *engine, bool take_over,
		      bool take_back, struct reterr *err)
{
	const struct settings *settings = cloud->options.settings;
	struct engine_stats stats;
	char host[MANIFEST_HOST_MAX + 1], remote[REMOTE_NAME_SIZE];

	engine_stats(engine, &stats);
	if (stats.read_only)
		return 0;
	/* If this fails, the uploader stays held until the mount has its metadata. */
	(void)properties_learn(cloud->options.properties, engine, nullptr);
	(void)snprintf(remote, sizeof(remote), "%s %s", settings->cloud,
		       settings->endpoint ? settings->endpoint : "");
	const struct uploader_options options = {
		.block_size = stats.block_size,
		.transfers = (unsigned)settings->transfers,
		.bandwidth = settings_bandwidth(settings),
		.disk_max = store_cloud_upload_disk_max(cloud),
		.store = stats.store,
		.host = timeline_host(host),
		.remote_name = remote,
		.take_over = take_over,
		.take_back = take_back,
		.claim = cloud->options.claim,
		.restoring = cloud->options.restoring,
		.member = cloud->member,
		.held = true,
		.audit = !cloud->skips_audit,
		.directory = cloud->store,
		.report = cloud->options.report,
		.report_arg = cloud->options.report_arg,
	};
	store_segments_init(&cloud->source, engine);
	struct uploader *uploader = nullptr;
	int r = uploader_start(&cloud->source.source, cloud->remote, &options, err, &uploader);
	if (r < 0)
		return r;
	r = owner_check_start(uploader);
	if (r < 0) {
		uploader_free(uploader);
		return reterr_set(err, r, "cannot start the check for a take-over: %s",
				  strerror(-r));
	}
	uploader_suspend(uploader, !settings_uploads(settings));
	uploader_expect(uploader, &cloud->expected);
	if (cloud->may_refill)
		uploader_allow_refill(uploader);
	atomic_store(&cloud->uploader, uploader);
	engine_set_eviction(engine, &cloud->eviction);
	properties_attach_uploader(cloud->options.properties, engine, uploader);
	return 0;
}

int store_cloud_start_member(struct store_cloud *cloud, struct engine *engine,
			     const struct uploader_member *member, bool take_over, bool take_back,
			     void (*report)(void *arg, const struct reterr *event),
			     struct reterr *err)
{
	cloud->member = *member;
	cloud->options.report = report;
	cloud->options.report_arg = nullptr;
	return store_cloud_start(cloud, engine, take_over, take_back, err);
}

bool store_cloud_must_claim(struct store_cloud *cloud)
{
	return cloud->uploader && uploader_must_claim(cloud->uploader);
}

int store_cloud_claim(struct store_cloud *cloud, bool (*wait)(uint64_t ms), struct reterr *err)
{
	if (!cloud->uploader)
		return reterr_set(err, -EROFS, "a read-only store cannot claim its bucket");
	int r = properties_check_known(cloud->options.properties, err);
	while (r == 0) {
		r = uploader_claim(cloud->uploader, err);
		if (r == 0 && !wait)
			clock_sleep_ms(CLAIM_POLL_MS);
		else if (r == 0 && !wait(CLAIM_POLL_MS))
			return reterr_set(err, -ECANCELED, "the mount was interrupted");
	}
	return r < 0 ? r : 0;
}

int store_cloud_start_replica(struct store_cloud *cloud, struct disk *released,
			      void (*applied)(void *arg), struct reterr *err)
{
	const struct poller_options options = {.engine = cloud->engine,
					       .remote = cloud->remote,
					       .path = cloud->store,
					       .released = released,
					       .applied = applied,
					       .report = cloud->options.report,
					       .arg = cloud->options.report_arg};

	const int r = poller_start(&options, &cloud->poller);
	return r < 0 ? reterr_set(err, r, "cannot start following the bucket: %s", strerror(-r))
		     : 0;
}

int store_cloud_start_tier(struct store_cloud *cloud, struct remote_reader *peers,
			   struct reterr *err)
{
	const struct evictor_options options = {.block_size = cloud->options.block_size,
						.uploader = cloud->uploader,
						.report = cloud->options.report,
						.report_arg = cloud->options.report_arg};
	struct evictor *evictor = nullptr;

	block_cache_set_peers(cloud->cache, peers);
	if (!settings_evict(cloud->options.settings))
		return 0;
	engine_set_eviction(cloud->engine, &cloud->eviction);
	if (!options.uploader)
		store_segments_init(&cloud->source, cloud->engine);
	const int r = evictor_start(&cloud->source.source, cloud->remote, &options, &evictor);
	atomic_store(&cloud->evictor, evictor);
	return r < 0 ? reterr_set(err, r, "cannot start eviction: %s", strerror(-r)) : 0;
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
	mutex_lock(&cloud->backpressure.lock);
	struct evictor *evictor = atomic_exchange(&cloud->evictor, nullptr);
	struct uploader *uploader = atomic_exchange(&cloud->uploader, nullptr);
	mutex_unlock(&cloud->backpressure.lock);

	evictor_free(evictor);
	if (!uploader)
		return;
	properties_attach_uploader(cloud->options.properties, cloud->engine, nullptr);
	uploader_free(uploader);
	if (cloud->store)
		metering_save(cloud->remote, cloud->store);
}

void store_cloud_stop(struct store_cloud *cloud)
{
	if (!cloud)
		return;
	cloud->fs.stop(cloud);
	shed_probe_stop(cloud);
	downloader_free(atomic_exchange(&cloud->downloader, nullptr));
	poller_free(cloud->poller);
	cloud->poller = nullptr;
	store_cloud_end_upload(cloud);
	if (atomic_load(&cloud->connected)) /* a short mount has had no sweep */
		block_cache_sweep(cloud->cache);
	store_cloud_set_engine(cloud, nullptr);
}

void store_cloud_free(struct store_cloud *cloud)
{
	if (!cloud)
		return;
	disconnect(cloud);
	store_cloud_relay_done(cloud);
	cloud_checksums_done(&cloud->checksums);
	mutex_done(&cloud->connecting);
	mutex_done(&cloud->engine_lock);
	mutex_done(&cloud->backpressure.lock);
	corruption_done(&cloud->corruption);
	free(cloud->store);
	free(cloud);
}
