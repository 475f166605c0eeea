/*
 * A take-over fences first and catches up afterwards. In the other order, a busy owner would always
 * be ahead again by the time the clone claims the bucket.
 */
#include "store/attach/replica.h"

#include <errno.h>

#include "cloud/manifest/rebuild.h"
#include "engine/damage.h"
#include "process/log.h"
#include "store/adapters/segments.h"
#include "store/attach/acquire.h"
#include "store/attach/attach.h"
#include "store/config/settings.h"
#include "store/follow/catch_up.h"
#include "store/follow/dormant.h"
#include "store/follow/position.h"
#include "store/remote/cloud.h"
#include "store/remote/properties.h"
#include "store/store.h"

int replica_check(const struct store *store, struct reterr *err)
{
	const struct settings *settings = store->settings;
	struct store_description description;

	int r = store_describe(store, &description, err);
	if (r < 0)
		return r;
	if (!settings->cloud)
		return reterr_set(err, -EINVAL, "it has no bucket to follow");
	if (!store_role_follows(description.role))
		return reterr_set(
			err, -EINVAL,
			"only a clone can follow a bucket, and this store may hold changes "
			"that were never uploaded. Run `protofs clone %.200s NEW` and "
			"`protofs mount -o follow NEW MNT`",
			settings->cloud);
	if (description.fixed)
		return reterr_set(
			err, -EINVAL,
			"it was cloned with --at or --allow-data-loss, and keeps that state: "
			"it can neither follow nor take over. `protofs clone %.200s NEW` "
			"gives the newest state",
			settings->cloud);
	return 0;
}

static struct disk *disk_if_released(const struct store *store)
{
	return store->opened.role == STORE_RELEASED ? store->disk : nullptr;
}

int replica_start(const struct store *store, void (*applied)(void *arg), struct reterr *err)
{
	return store_cloud_start_replica(store->cloud, disk_if_released(store), applied, err);
}

/* Opens STORE to follow. */
static int begin(struct store *store, struct catch_up *clone, struct reterr *err)
{
	const struct engine_options options = {.member = ENGINE_FOLLOWER, .report = log_event};

	int r = store_lock(store, true, err);
	if (r == 0)
		r = replica_check(store, err);
	if (r == 0)
		r = store_open_with_cloud(store, STORE_CLOUD_LOOK, &options, err);
	if (r == 0)
		r = store_cloud_remote(store->cloud, err, &clone->remote);
	clone->engine = store->engine;
	clone->released = disk_if_released(store);
	clone->path = store->path;
	return r;
}

/* Refuses a bucket that lacks objects, unless the clone has given up their bytes. */
static int check_objects(const struct catch_up *clone, struct restore_point *ret,
			 struct reterr *err)
{
	CLEANUP(segment_ranges_done) struct segment_ranges lost = {};

	if (engine_damage_list(clone->engine, ENGINE_DAMAGE_LOST, &lost) < 0)
		return reterr_set(err, -ENOMEM, "out of memory for the lost ranges");
	int r = restore_point_find_holes(clone->remote, RESTORE_BOUNDED, err, ret);
	for (size_t i = 0; r == 0 && i < ret->missing.count; i++)
		if (!segment_ranges_cover(&lost, &ret->missing.items[i]))
			return restore_point_refuse(ret->damage.text, err);
	return r;
}

int replica_refresh(struct store *store, struct restore_point *ret, struct reterr *err)
{
	struct catch_up clone = {.intent = ATTACH_READ};

	int r = begin(store, &clone, err);
	if (r == 0)
		r = check_objects(&clone, ret, err);
	if (r == 0)
		r = catch_up(&clone, err);
	return store_shut(store, r, err);
}

/* The fence is a PUT, and so needs the filesystem's server-side encryption. */
static int inherit(struct catch_up *clone, struct properties *properties, struct reterr *err)
{
	CLEANUP(manifest_done) struct manifest fetched = {};
	struct hash hash;

	if (clone->newest.n != clone->applied) {
		const int r =
			manifest_get(clone->remote, clone->applied, err, &fetched, &hash, nullptr);
		if (r < 0)
			return r;
		clone->newest = manifest_head(&fetched);
	}
	return properties_inherit(properties, clone->engine, &clone->newest.policy, err);
}

int replica_repair_bucket(const struct settings *settings, const struct restore_point *point,
			  const struct uuid *store, struct reterr *err)
{
	char host[MANIFEST_HOST_MAX + 1];
	const struct timeline_writer writer = {.store = *store, .host = timeline_host(host)};
	CLEANUP(store_cloud_close_remote) struct block_store *remote = nullptr;

	int r = store_cloud_open_remote(settings, STORE_CLOUD_EXISTING, err, &remote);
	return r < 0 ? r : rebuild_claim(remote, point, &writer, err);
}

/* The first catch-up refuses a foreign bucket while its owner is still undisturbed. */
static int fence(struct catch_up *clone, struct properties *properties, struct reterr *err)
{
	char host[MANIFEST_HOST_MAX + 1] = "";
	struct engine_stats stats;

	engine_stats(clone->engine, &stats);
	/* It would hold a bucket that it can neither write nor release. */
	if (stats.read_only && clone->intent == ATTACH_CLAIM)
		return reterr_set(
			err, -EROFS,
			"the store cannot be written: run `protofs fsck --cloud --repair` on it");
	const struct timeline_writer writer = {.store = stats.store, .host = timeline_host(host)};
	int r = catch_up(clone, err);
	if (r == 0)
		r = inherit(clone, properties, err);
	if (r == 0 && clone->intent == ATTACH_CLAIM)
		r = store_attach_check_server(clone->remote, err);
	if (r == 0)
		r = manifest_feed_fence(clone->remote, clone->applied,
					clone->intent == ATTACH_CLAIM ? clone->newest.session : 0,
					&writer, err);
	if (r < 0)
		return r;
	store_attach_warn_of_loss(&clone->newest, &stats.store);
	if (clone->newest.session == clone->claim_from) /* that owner may have written until now */
		clone->intent = ATTACH_TAKE_OVER;
	r = catch_up(clone, err);
	if (r == 0 && !uuid_equal(&clone->newest.owner, &stats.store))
		return reterr_set(err, -ESTALE, "host %s has taken over at the same time",
				  clone->newest.host);
	return r;
}

/* Lets the uploader continue after the claim. On a full disk, it reads its state from the bucket instead. */
static int resume(const struct store *store, const struct catch_up *clone, struct reterr *err)
{
	struct attach_store self = store_attach_writer(&store->opened);

	self.path = store->path;
	int r = dormant_position(store->disk, &self, err);
	if (r == 0)
		r = dormant_resume(store->disk, clone->remote, &self, UPLOAD_RESUME_SAVE, err);
	if (r == 0 || r == -ENOSPC)
		return dormant_end(store->disk, err);
	return r < 0 ? r : 0;
}

int replica_fence(struct store *store, const struct acquire *how, struct reterr *err)
{
	CLEANUP(restore_point_done) struct restore_point point = {};
	struct catch_up clone = {.intent = how->intent, .claim_from = how->claim_from};
	struct cloud_position checked = {};

	int r = begin(store, &clone, err);
	if (r == 0 && how->checked)
		r = position_load(store->path, &checked, err);
	clone.applied = checked.n;
	if (r == 0)
		r = catch_up_dormant(&clone, err);
	/* A dormant owner repairs its bucket afterwards, as any owner does. */
	if (r == 0 && checked.n == 0)
		r = check_objects(&clone, &point, err);
	if (r >= 0 || (r == -ENOENT && clone.remote))
		r = fence(&clone, store->properties, err);
	if (r == 0 && clone.released)
		r = resume(store, &clone, err);
	return store_shut(store, r, err);
}
