/* Makes an owner read-only, and then marks its bucket. acquire.h has the states. */
#include "store/attach/release.h"

#include <errno.h>

#include "base/model/errors.h"
#include "cloud/manifest/timeline.h"
#include "cloud/upload/hurry.h"
#include "codec/text.h"
#include "engine/engine.h"
#include "engine/meta/superblock.h"
#include "process/log.h"
#include "store/attach/attach.h"
#include "store/config/settings.h"
#include "store/follow/position.h"
#include "store/remote/cloud.h"
#include "store/remote/properties.h"
#include "store/remote/stop.h"
#include "store/store.h"

constexpr int RETRY_DEADLINE_MS = 3000;

int release_check_server(const struct store *store, struct reterr *err)
{
	struct uploader *uploader = store_cloud_uploader(store->cloud);
	struct uploader_status status = {};

	if (uploader)
		uploader_status(uploader, &status);
	return status.conditional ? 0 : store_attach_refuse_server(err);
}

int release_check_uploaded(const struct store *store, struct reterr *err)
{
	struct uploader *uploader = store_cloud_uploader(store->cloud);
	struct uploader_status status;
	struct engine_stats stats;
	char size[TEXT_SIZE_LENGTH];

	if (!uploader)
		return reterr_set(err, -EROFS, "the store cannot upload");
	engine_stats(store->engine, &stats); /* first: a commit moves bytes from here to STATUS */
	uploader_status(uploader, &status);
	const uint64_t bytes = status.bytes_behind + stats.bytes_pending;
	/* Holding the bucket would not bring such bytes back. */
	const bool has_loss = uploader_only_lacks_copies(uploader);
	if (status.state == UPLOADER_FENCED || (status.state == UPLOADER_FAILED && !has_loss))
		return reterr_set(err, status.state == UPLOADER_FENCED ? -ERR_BUCKET_HELD : -EBUSY,
				  "%s", status.error.text);
	if (bytes > 0 || status.root_seq < stats.roots_last)
		return reterr_set(err, -EBUSY, "the bucket lacks %s",
				  bytes > 0 ? text_size(bytes, size) : "the newest root");
	if (uploader_repairs(uploader))
		return reterr_set(err, -EBUSY,
				  "the bucket has lost objects that only this store has");
	if (has_loss)
		log_warning("the bucket stays damaged: %s", status.error.text);
	return engine_check_writable(store->engine, err);
}

/* The superblock is the commit point: an owner's journal outranks the position's file. */
static int demote(const struct store *store, const struct attach_bucket *bucket, struct reterr *err)
{
	const struct cloud_position position = manifest_position(&bucket->newest, &bucket->hash);
	struct superblock superblock = {};

	int r = position_save(store->path, &position, err);
	if (r == 0)
		r = superblock_read(store->disk, &superblock, err);
	if (r < 0)
		return r;
	superblock.flags |= SUPERBLOCK_INHERITS | SUPERBLOCK_CLONE | SUPERBLOCK_REMOTE;
	superblock.flags &= ~SUPERBLOCK_REPAIR;
	return superblock_write(store->disk, &superblock, err);
}

static void storage_of(void *manifest, struct cloud_storage *ret)
{
	*ret = ((const struct manifest *)manifest)->policy.storage;
}

int release_put_mark(const struct settings *settings, const struct attach_bucket *bucket,
		     enum manifest_mark mark, struct reterr *err)
{
	CLEANUP(manifest_done) struct manifest last = {};
	struct cloud_options options = store_cloud_backend_options(settings);
	char host[MANIFEST_HOST_MAX + 1];
	const struct timeline_writer writer = {
		.store = bucket->newest.owner, .host = timeline_host(host), .mark = mark};
	CLEANUP(store_cloud_close_remote) struct block_store *remote = nullptr;
	struct hash hash;

	options.retry.deadline_ms = RETRY_DEADLINE_MS;
	options.await = true;
	options.s3.storage = storage_of; /* SETTINGS may predate a `config set` */
	options.s3.storage_arg = &last;
	int r = cloud_open(settings->cloud, &options, err, &remote);
	if (r < 0)
		return r;
	r = manifest_get(remote, bucket->newest.n, err, &last, &hash, nullptr);
	if (r == 0)
		r = hash_equal(&hash, &bucket->hash)
			    ? timeline_claim(remote, &last, &hash, &writer, err)
			    : reterr_set(err, -ESTALE, "the bucket was replaced meanwhile");
	return r;
}

/* Returns 1 if the store holds the bucket or may create it, and 0 for any other clone. */
static int holds(const struct store *store, struct attach_bucket *ret, struct reterr *err)
{
	struct store_description description;
	struct attach_decision decision;
	struct reterr why = {};

	int r = store_describe(store, &description, err);
	if (r < 0)
		return r;
	r = store_attach_claim(store, 0, ret, &decision, &why);
	const bool is_taken = decision.verdict == VERDICT_WAIT ||
			      decision.verdict == VERDICT_DEPOSED || decision.found == CASE_FOREIGN;
	if (decision.found == CASE_AVAILABLE || (is_taken && store_role_follows(description.role)))
		return 0;
	if (is_taken)
		return reterr_set(err, -ERR_BUCKET_HELD,
				  "another store, on host %s, has taken the bucket. Mount this one "
				  "with -o ro to copy out what it never uploaded",
				  ret->newest.host);
	return r < 0 ? reterr_set(err, r, "%s", store_why(&why, r)) : 1;
}

static int release_once(const struct store *store, struct reterr *err)
{
	struct attach_bucket bucket;

	int r = holds(store, &bucket, err);
	if (r <= 0 || bucket.content != ATTACH_FILESYSTEM)
		return r < 0 ? r : 0;
	r = demote(store, &bucket, err);
	return r < 0 ? r : release_put_mark(store->settings, &bucket, MARK_RELEASED, err);
}

int release_closed(const struct store *store, struct reterr *err)
{
	const int r = release_once(store, err);

	/* A claim has followed the mark at once, or a cancelled manifest has arrived late. */
	return r == -EEXIST ? release_once(store, err) : r;
}

static int flush(struct store_cloud *cloud, struct reterr *err)
{
	struct uploader *uploader = store_cloud_uploader(cloud);
	int r;

	/* Such a loss ends a flush early, while the rest is still being uploaded. */
	do
		r = store_cloud_flush_all(cloud, err);
	while (r == -ETIMEDOUT && uploader_only_lacks_copies(uploader));
	return r == -EROFS && uploader_only_lacks_copies(uploader) ? 0 : r;
}

static int upload_all(struct store *store, struct reterr *err)
{
	const struct engine_options options = {.report = log_event};

	store->ends_repair = true;
	int r = store_open_with_cloud(store, STORE_CLOUD_UPLOAD, &options, err);
	if (r == 0)
		r = engine_check_writable(store->engine, err);
	if (r == 0)
		r = store_cloud_claim(store->cloud, nullptr, err);
	if (r == 0)
		r = release_check_server(store, err);
	if (r == 0)
		r = properties_publish(store->properties, store->engine, err);
	if (r == 0)
		r = engine_sync_here(store->engine, err);
	if (r == 0)
		r = flush(store->cloud, err);
	if (r == -EROFS && release_check_uploaded(store, nullptr) == -ERR_BUCKET_HELD)
		r = -ERR_BUCKET_HELD;
	if (r == 0)
		r = release_check_uploaded(store, err);
	return store_shut(store, r, err);
}

int release_locked(struct store *store, struct reterr *err)
{
	struct store_description description = {};
	struct attach_bucket bucket = {};

	int r = settings_check_uploads(store->settings, store->path, err);
	if (r == 0)
		r = store_describe(store, &description, err);
	if (r == 0)
		r = holds(store, &bucket, err);
	if (r == 0 && bucket.newest.mark != MARK_RELEASED)
		log_warning(
			"this store has nothing to release: another one, on host %s, holds the bucket",
			bucket.newest.host);
	if (r <= 0)
		return r;
	r = store_role_follows(description.role) ? 0 : upload_all(store, err);
	return r < 0 ? r : release_closed(store, err);
}
