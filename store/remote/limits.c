/* Divides disk_max between cache and segments, and changes it and the other live settings of a mount. */
#include <errno.h>
#include <sys/statvfs.h>

#include "base/compare.h"
#include "base/text/text_size.h"
#include "cloud/backend/limiting.h"
#include "cloud/upload/pressure.h"
#include "engine/engine.h"
#include "engine/part/format.h"
#include "engine/retention.h"
#include "process/log.h"
#include "store/config/settings.h"
#include "store/remote/private.h"
#include "store/remote/properties.h"

constexpr uint64_t CACHE_MAX_DEFAULT = (uint64_t)500 * 1000 * 1000;
constexpr uint64_t CACHE_MIN = 64 << 20;        /* the cache keeps this much of a full disk */
constexpr uint64_t DISK_MIN_ENOUGH = 256 << 20; /* for parts that are smaller than this */

constexpr int CACHE_PART = 10;      /* the cache starts with this part of disk_max or the disk */
constexpr int DISK_PARTS_MIN = 4;   /* small parts that must fit into disk_max */
constexpr int EVICT_EARLY_PART = 8; /* eviction starts this fraction below the limit */

/* The size of the store's filesystem, or UINT64_MAX if it is unknown. */
static uint64_t disk_capacity(const char *store)
{
	struct statvfs disk;

	if (!store || statvfs(store, &disk) < 0 || disk.f_blocks == 0)
		return UINT64_MAX;
	return (uint64_t)disk.f_blocks * disk.f_frsize;
}

uint64_t store_cloud_cache_max(const struct settings *settings, const char *store)
{
	if (settings->cache_max)
		return settings->cache_max;
	if (settings_disk_size(settings))
		return settings_disk_size(settings) / CACHE_PART;
	const uint64_t share = disk_capacity(store) / CACHE_PART;
	return share < CACHE_MAX_DEFAULT ? share : CACHE_MAX_DEFAULT;
}

int store_cloud_check_sizes(const struct settings *settings, uint64_t block_size,
			    struct reterr *err)
{
	/* Large open parts are sealed early, so one full part is enough of them. */
	const uint64_t part = PART_BLOCKS * block_size;
	const uint64_t parts_min = DISK_PARTS_MIN * part <= DISK_MIN_ENOUGH ? DISK_PARTS_MIN * part
				   : part > DISK_MIN_ENOUGH                 ? part
									    : DISK_MIN_ENOUGH;
	const uint64_t disk_max = settings_disk_size(settings);
	char given[TEXT_SIZE_LENGTH], least[TEXT_SIZE_LENGTH];

	if (disk_max == 0 || (disk_max >= parts_min && disk_max - parts_min >= settings->cache_max))
		return 0;
	return reterr_set(
		err, -EINVAL,
		"disk_max is %s, but data that is being written needs at least %s%s. Raise it, or use disk_max=auto",
		text_size(disk_max, given), text_size(parts_min, least),
		settings->cache_max ? " beside cache_max" : "");
}

/* The share of disk_max that the cache leaves for segments. 0: it is no size. */
static uint64_t parts_max(const struct store_cloud *cloud)
{
	uint64_t disk_max = settings_disk_size(cloud->options.settings);
	return disk_max ? disk_max - store_cloud_cache_max(cloud->options.settings, cloud->store)
			: 0;
}

uint64_t store_cloud_upload_disk_max(const struct store_cloud *cloud)
{
	if (cloud->options.member) /* it has an evictor instead */
		return 0;
	const bool follows_disk = cloud->eviction.automatic ||
				  (parts_max(cloud) > 0 && cloud->options.settings->free_min > 0);
	return follows_disk ? UPLOAD_DISK_MAX_AUTO
			    : parts_max(cloud) - parts_max(cloud) / EVICT_EARLY_PART;
}

void store_cloud_engine_options(struct store_cloud *cloud, struct engine_options *ret)
{
	ret->reader = &cloud->reader;
	ret->disk_max = parts_max(cloud);
	ret->wait_for_room = backpressure_await_room;
	ret->room_arg = cloud;
}

void store_cloud_warn_of_size(const struct store_cloud *cloud)
{
	if (settings_disk_size(cloud->options.settings) > disk_capacity(cloud->store))
		log_warning(
			"disk_max exceeds the disk of '%s', which will fill up before anything is evicted: lower it, or use disk_max=auto",
			cloud->store);
}

/* ---- The cache's budget; see engine/budget.h ------------------------------------------------- */

/* The cache's guaranteed part of disk_max, or else of the disk. */
static uint64_t cache_share(const struct store_cloud *cloud)
{
	const struct settings *settings = cloud->options.settings;

	return settings_disk_size(settings) ? store_cloud_cache_max(settings, nullptr)
					    : cloud->cache_min;
}

static struct engine_cache_usage cache_usage(void *arg)
{
	const struct store_cloud *cloud = arg;
	struct block_cache_status status = {};

	if (atomic_load(&cloud->connected))
		block_cache_status(cloud->cache, &status);
	return (struct engine_cache_usage){
		.borrowed = size_minus(status.bytes - status.pinned,
				       min_u64(cloud->cache_min, cache_share(cloud))),
		.pinned = status.pinned};
}

static uint64_t cache_hot_since(void *arg, uint64_t time_ns)
{
	const struct store_cloud *cloud = arg;

	if (!atomic_load(&cloud->connected))
		return 0;
	return size_minus(block_cache_hot_since(cloud->cache, time_ns), cache_share(cloud));
}

void store_cloud_fit_cache(void *arg, uint64_t wanted)
{
	const struct store_cloud *cloud = arg;

	if (atomic_load(&cloud->connected))
		block_cache_fit(cloud->cache, wanted);
}

void store_cloud_init_budget(struct store_cloud *cloud)
{
	const struct settings *settings = cloud->options.settings;
	const uint64_t size = store_cloud_cache_max(settings, cloud->store);

	cloud->cache_min = settings->cache_max ? size : min_u64(size, CACHE_MIN);
	cloud->sharing = (struct engine_cache){.usage = cache_usage,
					       .hot_since = cache_hot_since,
					       .fit = store_cloud_fit_cache,
					       .free_min = settings->free_min};
}

static bool measure(struct store_cloud *cloud, uint64_t wanted, struct engine_cache_room *ret)
{
	const uint64_t disk_max = settings_disk_size(cloud->options.settings);

	mutex_lock(&cloud->engine_lock);
	struct engine *engine = atomic_load(&cloud->engine);
	const bool known = engine && engine_cache_room(engine, wanted, ret);
	mutex_unlock(&cloud->engine_lock);
	if (known && disk_max)
		ret->shared = min_u64(ret->shared, disk_max);
	return known;
}

bool store_cloud_cache_budget(void *arg, uint64_t wanted, struct block_cache_budget *ret)
{
	struct store_cloud *cloud = arg;
	struct engine_cache_room room;
	struct block_cache_status status;

	/* Until the cloud is connected, the engine does not see what the cache has borrowed. */
	if (!atomic_load(&cloud->connected))
		return false;
	block_cache_status(cloud->cache, &status);
	if (!measure(cloud, wanted + size_minus(cloud->cache_min, status.bytes - status.pinned),
		     &room))
		return false;
	ret->size_max = min_u64(cloud->cache_min + room.disk,
				cache_share(cloud) + min_u64(room.limit, room.disk));
	ret->reach = max_u64(ret->size_max, room.shared / 4 * 3);
	return true;
}

/* When other programs fill the disk, it does not fall below what the present pins need. */
uint64_t store_cloud_budget(struct store_cloud *cloud)
{
	const uint64_t disk_max = settings_disk_size(cloud->options.settings);
	const uint64_t pinned = cache_usage(cloud).pinned;
	struct engine_cache_room room;
	struct engine_stats stats = {};

	if (disk_max)
		return disk_max;
	if (!measure(cloud, 0, &room))
		return max_u64(atomic_load(&cloud->budget_max), CACHE_MIN);
	if (!engine_evicts(cloud->engine))
		engine_stats(cloud->engine, &stats);
	const uint64_t now = max_u64(
		room.shared + size_minus(stats.bytes_stored, stats.bytes_remote), CACHE_MIN);
	const uint64_t before = atomic_load(&cloud->budget_max);
	const uint64_t most = max_u64(now, before ? before : 2 * pinned);

	atomic_store(&cloud->budget_max, most);
	return max_u64(now, min_u64(2 * (pinned + engine_retained(cloud->engine)), most));
}

/* ---- Changes on a running mount -------------------------------------------------------------- */

/* Whether and how a store evicts is fixed when it opens. */
static int check_disk_max(const struct store_cloud *cloud, const struct settings *changes,
			  struct reterr *err)
{
	if (!settings_disk_size(changes) || !settings_disk_size(cloud->options.settings))
		return reterr_set(
			err, -EINVAL,
			"on a mount, disk_max changes only from one size to another: unmount, and run `protofs config set STORE`");
	return store_cloud_check_sizes(changes, cloud->options.block_size, err);
}

static int save_limits(const struct store_cloud *cloud, const struct settings *changes,
		       struct reterr *err)
{
	CLEANUP(settings_done) struct settings file = {};

	int r = settings_load(cloud->store, &file, err);
	if (r < 0)
		return r;
	/* With the file's new date, an unread edit of a property could undo a later `config set`. */
	if (!file.cloud || !property_set_equal(&file.lines, &cloud->options.settings->lines))
		return reterr_set(err, -EINVAL,
				  SETTINGS_FILE
				  " was edited after the mount: mount the store again first");
	if (settings_override(&file, changes) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	if (changes->given[option_find("disk_max") - option_table])
		r = check_disk_max(cloud, &file, err);
	if (r == 0)
		r = settings_check_pause(&file, properties_durability(cloud->options.properties),
					 cloud->options.member, err);
	return r < 0 ? r : settings_edit(cloud->store, &file, err);
}

int store_cloud_change_limits(void *arg, struct settings *changes, struct reterr *err)
{
	struct store_cloud *cloud = arg;
	const struct settings *settings = cloud->options.settings;
	struct uploader *uploader = atomic_load(&cloud->uploader);

	if (!uploader || !cloud->store || !settings->live)
		return option_refuse(settings_first_given(changes, SCOPE_MACHINE)->name, err);
	int r = save_limits(cloud, changes, err);
	if (r < 0)
		return r;
	settings_change_live(settings, changes);
	limiting_set_rate(cloud->remote, settings_download_bandwidth(settings));
	uploader_set_limits(uploader, settings_bandwidth(settings),
			    store_cloud_upload_disk_max(cloud));
	uploader_suspend(uploader, !settings_uploads(settings));
	if (settings_disk_size(settings))
		engine_limit_resize(cloud->engine, parts_max(cloud));
	store_cloud_fit_cache(cloud, 0);
	store_cloud_warn_of_size(cloud);
	return 0;
}
