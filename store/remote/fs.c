/* The cloud as the mount sees it (struct fs_cloud): status, flush and repair. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/thread/waiting.h"
#include "cloud/backend/limiting.h"
#include "cloud/keys/key_audit.h"
#include "cloud/upload/hurry.h"
#include "cloud/upload/owner_check.h"
#include "cloud/upload/uploader_audit.h"
#include "cloud/usage/metering.h"
#include "engine/engine.h"
#include "engine/history.h"
#include "engine/locate.h"
#include "status/cloud.h"
#include "store/config/key_files.h"
#include "store/follow/poller.h"
#include "store/remote/private.h"
#include "store/remote/properties.h"
#include "store/remote/stop.h"

constexpr int FLUSH_SLICE_MS = 200;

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

static struct bucket_usage usage_of(struct block_store *remote)
{
	const struct metering_status status = metering_status(remote);

	return (struct bucket_usage){.live = {status.counted, status.live},
				     .history = {status.counted, status.history},
				     .per_day = {true, status.day.of[TRAFFIC_SENT]},
				     .downloaded = status.day.of[TRAFFIC_RECEIVED],
				     .puts = status.day.of[TRAFFIC_PUTS],
				     .requests = status.day.of[TRAFFIC_REQUESTS]};
}

static void add_upload(const struct store_cloud *cloud, struct cloud_status *ret)
{
	const struct uploader_audit_status audit = uploader_audit_status(cloud->uploader);
	struct uploader_status status = {};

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
	ret->segments = status.segments;
	ret->segments_max = status.segments_max;
	ret->segments_removed = status.removed;
	ret->bytes_removed = status.bytes_removed;
	ret->retry_ms = status.retry_ms;
	ret->conditional = status.conditional;
	ret->error = status.error;
	ret->audit_ns = audit.ended_ns;
	ret->audit_problems = audit.problems;
	ret->unrepaired = audit.unrepaired;
	if (audit.unrepaired > 0)
		ret->corrupt = audit.why;
	if (status.state != UPLOADER_FENCED)
		ret->usage = usage_of(cloud->remote);
}

static void fs_status(void *arg, struct cloud_status *ret)
{
	struct store_cloud *cloud = arg;
	const struct settings *settings = cloud->options.settings;
	struct block_cache_status cache = {};

	*ret = (struct cloud_status){
		.durability =
			option_durability_name(properties_durability(cloud->options.properties)),
		.state = CLOUD_READING,
		.encrypted = settings->format.encrypted,
		.compressed = settings->format.compressed,
	};
	(void)snprintf(ret->url, sizeof(ret->url), "%s", settings->cloud);
	block_store_status(cloud->remote, &ret->remote);
	const struct uuid corrupt = corruption_get(&cloud->corruption, &ret->corrupt);
	if (ret->corrupt.code && cloud->engine &&
	    !engine_segment_find_stored(cloud->engine, &corrupt))
		ret->corrupt = (struct reterr){}; /* the segment has been collected */
	ret->conditional = ret->remote.conditional;
	if (cloud->uploader)
		add_upload(cloud, ret);
	const uint64_t keep_ms = properties_policy(cloud->options.properties).keep_ms;
	ret->usage.keep_ms = keep_ms ? keep_ms : property_ms(PROPERTY_BUCKET_KEEP, "");
	ret->conditional &= !ret->remote.unproven;
	if (cloud->poller)
		poller_status(cloud->poller, ret);
	downloader_status(cloud->downloader, ret);
	cloud_status_detect_outage(ret, clock_now_ms());
	block_cache_status(cloud->cache, &cache);
	if (cache.blocks == 0) { /* an empty cache does not follow its budget by itself */
		block_cache_fit(cloud->cache, 0);
		block_cache_status(cloud->cache, &cache);
	}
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
	struct engine_segment *found = engine_segment_find_stored(cloud->engine, segment);
	if (!found)
		return 0;
	engine_segment_info(cloud->engine, found, &info);
	return engine_is_own(found) ? 0 : info.durable;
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
	return store_cloud_connect(cloud, nullptr) == 0 &&
	       cloud_checksums_find(&cloud->checksums, cloud->remote, store_cloud_generation(cloud),
				    segment, length, ret);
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
	engine_history_sync(cloud->engine);
	int r = properties_check_known(cloud->options.properties, err);
	return r < 0 ? r : uploader_flush(cloud->uploader, timeout_ms, caller, err);
}

int store_cloud_flush_all(struct store_cloud *cloud, struct reterr *err)
{
	struct cloud_status status;
	int r;

	do {
		r = flush(cloud, FLUSH_SLICE_MS, nullptr, err);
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

static void fs_end_backoff(void *arg)
{
	struct store_cloud *cloud = arg;
	struct uploader_status status;

	if (!cloud->uploader)
		return;
	block_store_end_backoff(cloud->remote);
	uploader_status(cloud->uploader, &status);
	if (status.retry_ms > 0)
		(void)uploader_hurry(cloud->uploader, true);
}

static int fs_note_gaps(void *arg, const struct uuid *segment, struct reterr *err)
{
	struct store_cloud *cloud = arg;

	if (!cloud->uploader)
		return reterr_set(err, -EROFS, "this mount is read-only");
	if (segment)
		return uploader_note_corrupt(cloud->uploader,
					     &(struct segment_range){*segment, 0, UINT64_MAX}, err);
	uploader_audit(cloud->uploader);
	return 0;
}

static int fs_scrub(void *arg, const struct uuid *segment, uint64_t *offset, struct reterr *err)
{
	struct store_cloud *cloud = arg;

	if (cloud->uploader)
		return uploader_scrub(cloud->uploader, segment, offset, err);
	return reterr_set(err, -EROFS, "this mount is read-only");
}

static int fs_check(void *arg, bool deep, check_found_fn *found, check_progress_fn *progress,
		    void *observer, struct cloud_check_result *ret, struct reterr *err)
{
	struct store_cloud *cloud = arg;
	const struct bucket_format *format = &cloud->options.settings->format;
	struct key_record record = format->record;
	struct uploader_status upload = {};
	struct store_segments source;
	struct engine_stats stats;
	struct key_audit keys;

	engine_stats(cloud->engine, &stats);
	store_segments_init(&source, cloud->engine);
	if (cloud->uploader)
		uploader_status(cloud->uploader, &upload);
	const struct cloud_check_options options = {.deep = deep,
						    .scrubs = deep,
						    .clone = stats.clone,
						    .in_cloud = cloud->options.in_cloud ||
								upload.manifest > 0,
						    .uploader = cloud->uploader,
						    .found = found,
						    .progress = progress,
						    .arg = observer};
	int r = store_cloud_connect(cloud, err);
	if (r == 0)
		r = cloud_check(&source.source, cloud->remote, stats.block_size, &options, ret,
				err);
	if (r < 0 || !format->encrypted)
		return r;
	if (cloud->store) /* `protofs key` may have changed it */
		key_files_load(cloud->store, &format->id, &record);
	r = key_audit_check(cloud->remote, &format->id, &record, &keys, err);
	if (r == 0 && keys.problem.code) {
		found(observer, &keys.problem, false);
		ret->problems++;
	}
	ret->key_unverifiable = r == 0 && keys.unverifiable;
	return r;
}

static int fs_accept_empty(void *arg, struct reterr *err)
{
	struct store_cloud *cloud = arg;
	return cloud->uploader ? uploader_accept_empty(cloud->uploader, err)
			       : reterr_set(err, -EROFS, "this mount is read-only");
}

static int fs_warm(void *arg, const struct uuid *segment, uint64_t offset, uint64_t size,
		   struct reterr *err)
{
	struct store_cloud *cloud = arg;
	waiting_begin();
	int r = store_cloud_connect(cloud, err);
	if (r == 0)
		r = cloud_reader_warm(cloud->blocks, segment, offset, size, err);
	return store_cloud_classify_missing(cloud, segment, r, err);
}

static void fs_check_owner(void *arg)
{
	struct store_cloud *cloud = arg;

	if (cloud->uploader)
		uploader_check_owner(cloud->uploader);
}

static void fs_stop_waiting(void *arg)
{
	struct store_cloud *cloud = arg;

	downloader_cancel(cloud->downloader);
	store_cloud_relay_stop(cloud);
	if (cloud->uploader) {
		struct remote_keeper *keeper = uploader_keeper(cloud->uploader);
		keeper->ops->stop(keeper);
	}
	if (!cloud->stays_open || !cloud->stays_open(cloud->stays_open_arg))
		store_cloud_cancel(cloud);
	else /* the stop waits for pending fetches, which must not use up the last upload's time */
		limiting_set_rate(cloud->remote, 0);
}

void store_cloud_on_stop(struct store_cloud *cloud, bool (*stays_open)(void *arg), void *arg)
{
	cloud->stays_open = stays_open;
	cloud->stays_open_arg = arg;
}

void store_cloud_cancel(struct store_cloud *cloud)
{
	cloud->reader.ops->stop(&cloud->reader);
}

struct uploader *store_cloud_uploader(struct store_cloud *cloud)
{
	struct uploader *uploader = cloud ? atomic_load(&cloud->uploader) : nullptr;

	return uploader && properties_check_known(cloud->options.properties, nullptr) == 0
		       ? uploader
		       : nullptr;
}

const struct fs_cloud *store_cloud_fs(struct store_cloud *cloud)
{
	return &cloud->fs;
}

void store_cloud_init_fs(struct store_cloud *cloud)
{
	cloud->fs = (struct fs_cloud){
		.status = fs_status,
		.safe_length = fs_safe_length,
		.safe_root = fs_safe_root,
		.knows = fs_knows,
		.sum = fs_checksum,
		.flush = fs_flush,
		.end_backoff = fs_end_backoff,
		.note_gaps = fs_note_gaps,
		.scrub = fs_scrub,
		.check = fs_check,
		.accept_empty = fs_accept_empty,
		.warm = fs_warm,
		.relay = store_cloud_relay,
		.cache = &store_cloud_cache_backend,
		.check_owner = fs_check_owner,
		.stop = fs_stop_waiting,
		.arg = cloud,
	};
}
