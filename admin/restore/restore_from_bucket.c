/*
 * Restores from a bucket, or from a download of it by any S3 tool. The chosen manifest
 * lists the segments, which are assembled from blocks and deltas.
 *
 * Few tools download the metadata that holds an object's checksum, so each segment is verified
 * against the checksum in the manifest.
 */
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <protofs/block_store.h>
#include <protofs/segment_source.h>

#include "admin/backup/backup_dir.h"
#include "admin/restore/restore_from.h"
#include "admin/restore/restore_loss.h"
#include "admin/restore/salvage.h"
#include "base/invariant.h"
#include "cloud/attach/attach.h"
#include "cloud/manifest/chain.h"
#include "cloud/manifest/history.h"
#include "cloud/manifest/segment_checksum.h"
#include "engine/damage.h"
#include "process/log.h"
#include "process/progress.h"
#include "store/adapters/segments.h"
#include "store/config/settings.h"
#include "store/remote/cloud.h"
#include "store/store.h"

constexpr int ROOT_MANIFESTS_MAX = 4096; /* that are read in search of an older root */

struct bucket {
	struct restore_from from;
	struct restore_point point;
	struct store_cloud *cloud;
	struct store view;
	struct source_root root;          /* the last one that was handed out */
	uint64_t root_manifest;           /* ... and the manifest that has it */
	struct segment_range read;        /* from the start of a segment, without a gap */
	struct segment_checksum checksum; /* ... and the checksum of those bytes */
};

static struct bucket *bucket_of(struct restore_from *from)
{
	return (struct bucket *)from;
}

/* ---- Root and segments ----------------------------------------------------------------------- */

static int bucket_root(struct restore_from *from, struct engine_root *ret, struct reterr *err)
{
	const struct source_root *root = &bucket_of(from)->point.root;

	if (root->seq == 0)
		return reterr_set(err, -ENOENT, "its newest manifest names no root");
	return store_segments_root(root, ret, err);
}

static int bucket_older_root(struct restore_from *from, struct engine_root *ret, struct reterr *err)
{
	struct bucket *bucket = bucket_of(from);
	struct block_store *remote;

	int r = store_cloud_remote(bucket->cloud, err, &remote);
	while (r == 0 && bucket->point.manifest - bucket->root_manifest < ROOT_MANIFESTS_MAX) {
		CLEANUP(manifest_done) struct manifest manifest = {};
		struct hash hash;
		r = manifest_get_until(remote, bucket->root_manifest - 1, err, &manifest, &hash,
				       nullptr);
		if (r < 0 || manifest.root.seq == 0)
			break;
		bucket->root_manifest = manifest.n;
		if (manifest.root.seq == bucket->root.seq)
			continue;
		bucket->root = manifest.root;
		r = store_segments_root(&bucket->root, ret, err);
		return r < 0 ? r : 1;
	}
	return r == -ENOENT ? 0 : r;
}

static int bucket_list(struct restore_from *from, restore_segment_fn *fn, void *arg,
		       struct reterr *)
{
	const struct restore_point *point = &bucket_of(from)->point;
	int r = 0;

	for (size_t i = 0; r == 0 && i < point->segment_count; i++)
		r = fn(arg, &point->segments[i].uuid, point->segments[i].length);
	return r;
}

static bool differs(const struct bucket *bucket, const struct restore_segment *segment)
{
	return segment->summed && segment_checksum_differs(&bucket->checksum, &segment->sum);
}

/* Makes the corrupt objects of SEGMENT lost ranges. */
static int lose_corrupt(struct bucket *bucket, const struct restore_segment *segment,
			struct reterr *err)
{
	struct restore_from *from = &bucket->from;

	const int r = salvage_verify(bucket->cloud, &bucket->point, segment, SALVAGE_CHUNKS, err);
	if (r < 0)
		return r;
	from->problems += segment_ranges_bytes(&bucket->point.lost) >
			  segment_ranges_bytes(&from->lost);
	return segment_ranges_add_all(&from->lost, &bucket->point.lost);
}

/* The manifest has one checksum for SEGMENT, so the read that completes it compares that. */
static int verify_read(struct bucket *bucket, const struct restore_segment *segment,
		       const struct segment_range *range, const void *data, struct reterr *err)
{
	if (range->from == 0) {
		segment_checksum_done(&bucket->checksum);
		if (segment_checksum_init(&bucket->checksum, segment->length_manifest) < 0)
			return reterr_set(err, -ENOMEM, "out of memory");
		bucket->read = (struct segment_range){.segment = range->segment};
	}
	/* Reads at other offsets go through the view. */
	invariant(uuid_equal(&bucket->read.segment, &range->segment) &&
		  bucket->read.to == range->from);
	bucket->read.to = range->to;
	segment_checksum_add(&bucket->checksum, data, (size_t)(range->to - range->from));
	const int r = differs(bucket, segment) ? lose_corrupt(bucket, segment, err) : 0;
	if (r == 0 && differs(bucket, segment))
		return reterr_set(err, -EIO, "it was corrupted during its download: try again");
	return r;
}

static int bucket_read(struct restore_from *from, const struct segment_range *range, void *data,
		       struct reterr *err)
{
	struct bucket *bucket = bucket_of(from);
	const struct restore_segment *segment =
		restore_point_segment(&bucket->point, &range->segment);
	struct reterr why = {};

	int r = salvage_read(bucket->cloud, &bucket->point, range, data, &why);
	if (salvage_is_damage(r) && (r = lose_corrupt(bucket, segment, &why)) == 0)
		r = salvage_read(bucket->cloud, &bucket->point, range, data, &why);
	return r < 0 ? reterr_set(err, r, "%s", store_why(&why, r))
		     : verify_read(bucket, segment, range, data, err);
}

static int bucket_coverage(struct restore_from *from, const struct uuid *uuid,
			   struct restore_coverage *ret, struct reterr *)
{
	struct bucket *bucket = bucket_of(from);
	const struct restore_segment *segment = restore_point_segment(&bucket->point, uuid);

	ret->recorded = segment->summed ? segment->length_manifest : 0;
	ret->verified = bucket->point.has_metadata ? segment->length : ret->recorded;
	return 0;
}

/* ---- Opening and closing --------------------------------------------------------------------- */

static int bucket_view(struct restore_from *from, struct engine **ret, struct reterr *err)
{
	struct bucket *bucket = bucket_of(from);

	int r = salvage_open(bucket->cloud, &bucket->point, err, &bucket->view);
	if (r < 0)
		return r;
	/* The reader then verifies objects that have lost their metadata, as it does for a clone. */
	store_cloud_set_engine(bucket->cloud, bucket->view.engine);
	*ret = bucket->view.engine;
	return 0;
}

static void disconnect(struct bucket *bucket)
{
	restore_from_done(&bucket->from);
	store_cloud_stop(bucket->cloud);
	store_abandon(&bucket->view);
	store_cloud_free(bucket->cloud);
	segment_checksum_done(&bucket->checksum);
}

static void bucket_close(struct restore_from *from)
{
	struct bucket *bucket = bucket_of(from);
	disconnect(bucket);
	restore_point_done(&bucket->point);
	free(bucket);
}

static const struct restore_from_ops bucket_ops = {
	.root = bucket_root,
	.older_root = bucket_older_root,
	.list = bucket_list,
	.read = bucket_read,
	.coverage = bucket_coverage,
	.view = bucket_view,
	.close = bucket_close,
};

static void warn_of_damage(const struct restore_point *point, const struct restore_options *options)
{
	char key[BLOCK_KEY_MAX + 1];

	if (point->gap > 0)
		log_warning(
			"%s is missing or corrupt, so the state is rebuilt from the other manifests and the listing. It may be incomplete%s",
			block_key_of_manifest(point->gap, key),
			point->gap == point->manifest ? ", and its root outdated" : "");
	if (point->omitted > 0 && !options->accept && !options->at_ns)
		log_info(
			"the bucket has data that no manifest lists: an upload is unfinished, or the newest manifest is lost. --allow-data-loss includes that data");
	if (point->trusted > 0)
		log_info(
			"the bucket is large, so only %zu of its %zu segments were checked; its owner's audit checks all",
			point->segment_count - point->trusted, point->segment_count);
	for (size_t i = 0; i < point->missing.count; i++) {
		const struct segment_range *range = &point->missing.items[i];
		log_warning("%s: bytes %" PRIu64 " to %" PRIu64 " of the segment are missing",
			    block_key_of_block(&range->segment,
					       range->from - range->from % point->block_size, key),
			    range->from, range->to);
	}
}

/* Tells an unused prefix from a filesystem that has lost its manifests. */
static void explain_no_manifest(struct block_store *remote, struct reterr *cause)
{
	const struct attach_store none = {.role = ATTACH_NO_STORE};
	struct attach_bucket bucket;

	attach_survey(remote, &none, &bucket);
	if (bucket.content == ATTACH_NOTHING || bucket.content == ATTACH_REMAINS)
		(void)attach_explain(&none, &bucket, attach_decide(&none, &bucket, ATTACH_READ),
				     cause);
}

int restore_choose_point(struct block_store *remote, const struct restore_options *options,
			 struct reterr *err, struct restore_point *ret)
{
	const unsigned flags = options->accept      ? RESTORE_ACCEPT
			       : options->on_demand ? RESTORE_BOUNDED
						    : 0;
	struct reterr cause = {};
	int r;

	if (options->at_ns)
		r = history_find(remote, options->at_ns, flags, &cause, ret);
	else if (options->accept)
		r = restore_point_find_left(remote, &cause, ret);
	else
		r = restore_point_find_holes(remote, flags | RESTORE_CHECK_TAILS, &cause, ret);
	if (r == -ENOENT)
		explain_no_manifest(remote, &cause);
	if (r < 0)
		return reterr_set(err, r, "%s", store_why(&cause, r));
	warn_of_damage(ret, options);
	r = salvage_classify(remote, ret, err);
	if (r < 0)
		restore_point_done(ret);
	return r;
}

static int describe_details(const struct restore_point *point, const struct settings *settings,
			    struct point_details *ret)
{
	ret->block_size = point->block_size;
	ret->compressed = settings->format.compressed;
	int r = root_history_copy(&point->history, &ret->history);
	for (size_t i = 0; r == 0 && i < point->segment_count; i++) {
		const struct restore_segment *s = &point->segments[i];
		if (s->modified_ns > 0)
			r = point_details_add(ret, &(struct segment_times){s->uuid, s->created_ns,
									   s->modified_ns});
	}
	return r;
}

/* Prepares BUCKET to read its point. */
static int connect_bucket(struct bucket *bucket, const struct settings *settings,
			  struct reterr *err)
{
	struct restore_point *point = &bucket->point;
	const struct store_cloud_options options = {
		.settings = settings,
		.read_only = true,
		.block_size = point->block_size,
	};

	bucket->from.layout = layout_of(&point->owner);
	bucket->from.lineage = point->lineage;
	bucket->from.time_ns = point->time_ns;
	bucket->from.may_lag = !point->released;
	bucket->root = point->root;
	bucket->root_manifest = point->manifest;
	if (describe_details(point, settings, &bucket->from.details) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	if (segment_ranges_add_all(&bucket->from.accepted, &point->lost) < 0 ||
	    segment_ranges_remove_all(&bucket->from.accepted, &point->missing) < 0)
		return reterr_set(err, -ENOMEM, "out of memory for the lost ranges");
	int r = store_cloud_new(&options, err, &bucket->cloud);
	if (r == 0)
		r = store_cloud_connect(bucket->cloud, err);
	if (r == 0 && point->gap > 0)
		r = salvage_add_vanished(bucket->cloud, point, err);
	/* warn_of_damage() has logged these. */
	bucket->from.problems = point->missing.count + (point->gap > 0);
	bucket->from.incomplete = point->gap > 0;
	return r < 0 ? r : segment_ranges_add_all(&bucket->from.lost, &point->lost);
}

static int open_bucket(struct bucket *bucket, const struct settings *settings, struct reterr *err)
{
	CLEANUP(store_cloud_close_remote) struct block_store *remote = nullptr;

	int r = store_cloud_open_remote(settings, STORE_CLOUD_EXISTING, err, &remote);
	if (r < 0)
		return r;
	r = restore_choose_point(remote, &bucket->from.options, err, &bucket->point);
	return r < 0 ? r : connect_bucket(bucket, settings, err);
}

int restore_from_bucket(const struct settings *settings, const struct restore_options *options,
			struct reterr *err, struct restore_from **ret)
{
	struct bucket *bucket = calloc(1, sizeof(*bucket));
	if (!bucket)
		return reterr_set(err, -ENOMEM, "out of memory");
	bucket->from.ops = &bucket_ops;
	bucket->from.options = *options;
	int r = open_bucket(bucket, settings, err);
	if (r < 0) {
		bucket_close(&bucket->from);
		return r;
	}
	*ret = &bucket->from;
	return 0;
}

int restore_from_bucket_remains(const struct settings *settings,
				const struct restore_options *options, struct reterr *err,
				struct restore_from **ret)
{
	struct restore_options accepting = *options;
	struct reterr why = {};

	int r = restore_from_bucket(settings, options, &why, ret);
	if (r != -EBADMSG && r != -ENODATA)
		return r < 0 ? reterr_set(err, r, "%s", store_why(&why, r)) : 0;
	accepting.accept = true;
	r = restore_from_bucket(settings, &accepting, err, ret);
	if (r < 0)
		return r;
	(*ret)->options = *options;
	if (!(*ret)->incomplete)
		restore_from_flaw(*ret, RESTORE_FLAW_LOSS, "%s", store_why(&why, -EBADMSG));
	return 0;
}

int restore_find_bucket(const char *dir, struct settings *settings, struct reterr *err)
{
	char real[PATH_MAX];
	bool is_bucket;

	const int r = backup_dir_is_bucket(dir, &is_bucket, err);
	if (r < 0 || !is_bucket)
		return r;
	if (store_cloud_is_backup(dir))
		return reterr_set(
			err, -EEXIST,
			"it contains both a backup (roots/current and roots/store) and a bucket "
			"(the numbered files in roots/). To use the backup, make a copy "
			"without the numbered files. To use the bucket, run `protofs clone "
			"file://DIR STORE` or `protofs export file://DIR`");
	if (!realpath(dir, real))
		return reterr_set(err, -errno, "%s", strerror(errno));
	if (asprintf(&settings->cloud, "file://%s", real) >= 0)
		return 0;
	settings->cloud = nullptr;
	return reterr_set(err, -ENOMEM, "out of memory");
}

/* ---- For a clone ----------------------------------------------------------------------------- */

/* A clone that will probably be refused downloads only the segments that have holes. */
static int verify_segments(struct bucket *bucket, struct reterr *err)
{
	struct restore_point *point = &bucket->point;
	uint64_t total = 0;
	int r = 0;

	for (size_t i = 0; i < point->segment_count; i++)
		total += point->segments[i].length;
	progress_begin("verifying", total);
	for (size_t i = 0; r == 0 && i < point->segment_count; i++) {
		const struct restore_segment *segment = &point->segments[i];
		const struct segment_range all = {segment->uuid, 0, segment->length};
		if (bucket->from.options.accept ||
		    segment_ranges_find(&point->missing, &all, nullptr))
			r = salvage_verify(bucket->cloud, point, segment, SALVAGE_OBJECTS, err);
		progress_add(segment->length);
	}
	progress_end();
	return r;
}

/* An older root gets the next number, since replicas take a lower one for a rollback. */
static int choose_root(struct bucket *bucket, struct engine *e, struct reterr *err)
{
	const uint64_t seq = bucket->point.root.seq;
	struct engine_root root;

	if (seq == 0 || !bucket->from.options.accept)
		return 0;
	int r = bucket_root(&bucket->from, &root, err);
	if (r == 0)
		r = restore_loss_choose_root(&bucket->from, e, &root, err);
	if (r == 0)
		bucket->point.root = (struct source_root){};
	if (r > 0 && bucket->root.seq != seq) {
		bucket->point.root = bucket->root;
		bucket->point.root.seq = seq + 1;
	}
	if (bucket->point.root.seq != seq)
		root_history_done(&bucket->point.history);
	return r < 0 ? r : 0;
}

static int examine(struct bucket *bucket, struct reterr *err)
{
	struct reterr why = {};
	struct store store;

	int r = salvage_open(bucket->cloud, &bucket->point, err, &store);
	if (r < 0)
		return r;
	r = restore_loss_name(&bucket->from, store.engine, &why);
	if (r < 0)
		(void)reterr_set(err, r, "%s", why.text);
	else if (r > 0 && !bucket->from.options.accept)
		r = restore_point_refuse(bucket->point.damage.text, err);
	else if (r > 0)
		log_warning("%s", why.text);
	if (r >= 0)
		r = choose_root(bucket, store.engine, err);
	store_abandon(&store);
	return r;
}

int restore_examine_point(const struct settings *settings, const struct restore_options *options,
			  struct restore_point *point, struct reterr *err)
{
	struct bucket bucket = {.from = {.ops = &bucket_ops, .options = *options}, .point = *point};
	const uint64_t seq = point->root.seq;

	if (!options->accept && point->missing.count == 0)
		return 0;
	int r = connect_bucket(&bucket, settings, err);
	if (r == 0)
		r = verify_segments(&bucket, err);
	if (r == 0)
		r = examine(&bucket, err);
	disconnect(&bucket);
	*point = bucket.point;
	if (r < 0)
		return r;
	for (size_t i = 0; i < point->segment_count; i++)
		if (point->segments[i].unlisted)
			return 1;
	return point->gap > 0 || point->missing.count > 0 || point->root.seq != seq;
}
