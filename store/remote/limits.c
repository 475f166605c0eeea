/* Divides disk_max between cache and segments, and changes it and the bandwidth of a mount. */
#include <errno.h>
#include <inttypes.h>
#include <sys/statvfs.h>

#include "cloud/upload/pressure.h"
#include "engine/engine.h"
#include "engine/part/format.h"
#include "process/log.h"
#include "store/config/settings.h"
#include "store/remote/private.h"

#define CACHE_MAX_DEFAULT ((uint64_t)500 * 1000 * 1000)
#define DISK_MIN_ENOUGH ((uint64_t)256 << 20) /* for parts that are smaller than this */

enum {
	CACHE_PART = 10,      /* without disk_max, the cache gets this part of the disk */
	DISK_PARTS_MIN = 4,   /* small parts that must fit into disk_max */
	EVICT_EARLY_PART = 8, /* eviction starts this fraction below the limit */
};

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
		return settings_cache_share(settings);
	/* Writers cannot shrink the cache, so it must not fill a small disk. */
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

	if (disk_max == 0 || (disk_max >= parts_min && disk_max - parts_min >= settings->cache_max))
		return 0;
	return reterr_set(
		err, -EINVAL,
		"disk_max is %" PRIu64 " bytes, of which cache_max takes %" PRIu64
		", but with blocks of %" PRIu64 " at least %" PRIu64
		" must be left: open parts cannot be evicted. Raise it, or use disk_max=auto",
		disk_max, settings->cache_max, block_size, parts_min);
}

/* The share of disk_max that the cache leaves for segments. 0: it is no size. */
static uint64_t parts_max(const struct store_cloud *cloud)
{
	uint64_t disk_max = settings_disk_size(cloud->options.settings);
	return disk_max ? disk_max - store_cloud_cache_max(cloud->options.settings, cloud->store)
			: 0;
}

uint64_t store_cloud_budget(struct store_cloud *cloud)
{
	const uint64_t disk_max = settings_disk_size(cloud->options.settings);

	return disk_max ? disk_max : disk_capacity(cloud->store);
}

uint64_t store_cloud_upload_disk_max(const struct store_cloud *cloud)
{
	if (cloud->options.member) /* it has an evictor instead */
		return 0;
	return cloud->eviction.automatic ? UPLOAD_DISK_MAX_AUTO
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

/* ---- Changes on a running mount -------------------------------------------------------------- */

/* Whether and how a store evicts is fixed when it opens, and so is the size of its cache. */
static int check_disk_max(const struct store_cloud *cloud, const struct settings *changes,
			  struct reterr *err)
{
	const struct settings *settings = cloud->options.settings;
	const struct settings wanted = {.disk_max = settings_disk_size(changes),
					.cache_max = store_cloud_cache_max(settings, cloud->store)};

	if (!wanted.disk_max || !settings_disk_size(settings))
		return reterr_set(
			err, -EINVAL,
			"on a mount, disk_max changes only from one size to another: unmount, and run `protofs config set STORE`");
	int r = store_cloud_check_sizes(changes, cloud->options.block_size, err);
	if (r < 0 || wanted.disk_max >= settings->disk_max ||
	    store_cloud_check_sizes(&wanted, cloud->options.block_size, NULL) == 0)
		return r;
	return reterr_set(
		err, -EINVAL,
		"this disk_max leaves too little beside the cache, which cannot shrink on a mount: unmount, and run `protofs config set STORE`");
}

static int save_limits(const struct store_cloud *cloud, const struct settings *changes,
		       struct reterr *err)
{
	CLEANUP(settings_done) struct settings file = {0};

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
	uploader_set_limits(uploader, settings_bandwidth(settings),
			    store_cloud_upload_disk_max(cloud));
	if (settings_disk_size(settings))
		engine_limit_resize(cloud->engine, parts_max(cloud));
	store_cloud_warn_of_size(cloud);
	return 0;
}
