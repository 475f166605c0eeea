/*
 * Restores from a bucket, or from a download of it by any S3 tool. The chosen manifest
 * lists the segments, which are assembled from blocks and deltas.
 *
 * Few tools download the metadata that holds an object's checksum, so each segment is verified
 * against the checksum in the manifest.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include <protofs/block_store.h>
#include <protofs/remote.h>
#include <protofs/segment_source.h>

#include "admin/backup/restore_from.h"
#include "base/hash.h"
#include "cloud/cloud.h"
#include "cloud/manifest/history.h"
#include "cloud/manifest/segment_checksum.h"
#include "engine/engine.h"
#include "process/log.h"
#include "process/progress.h"
#include "store/adapters/segments.h"
#include "store/config/settings.h"
#include "store/remote/cloud.h"
#include "store/store.h"

struct bucket {
	struct restore_from from;
	struct restore_point point;
	struct store_cloud *cloud;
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
	int r = store_segments_root(root, ret, err);
	ret->seq = 0; /* the new store assigns the seq */
	return r;
}

static int bucket_list(struct restore_from *from, restore_segment_fn *fn, void *arg,
		       struct reterr *err)
{
	const struct restore_point *point = &bucket_of(from)->point;
	int r = 0;

	(void)err;
	for (size_t i = 0; r == 0 && i < point->segment_count; i++)
		r = fn(arg, &point->segments[i].uuid, point->segments[i].length);
	return r;
}

struct fetch {
	struct remote_reader *reader;
	const struct restore_segment *segment;
	struct segment_checksum checksum;
	struct reterr err;
};

/* Hashes DATA, and compares with the manifest once its length is reached. */
static int verify(struct fetch *fetch, const uint8_t *data, size_t size)
{
	const struct restore_segment *segment = fetch->segment;

	segment_checksum_add(&fetch->checksum, data, size);
	if (segment->summed && segment_checksum_differs(&fetch->checksum, &segment->sum))
		return reterr_set(&fetch->err, -EBADMSG,
				  "its first %" PRIu64
				  " bytes do not match the manifest's checksum: an object "
				  "is corrupt",
				  segment->length_manifest);
	return 0;
}

static int read_fetch(void *arg, void *data, size_t size, uint64_t offset)
{
	struct fetch *fetch = arg;
	uint8_t *to = data;

	while (size > 0) {
		size_t n = 0;
		int r = fetch->reader->ops->read(fetch->reader, &fetch->segment->uuid, to, size,
						 offset, &n, &fetch->err);
		if (r == 0 && n == 0)
			r = reterr_set(&fetch->err, -ENODATA, "byte %" PRIu64 " is missing",
				       offset);
		if (r == 0)
			r = verify(fetch, to, n);
		if (r < 0)
			return r;
		to += n;
		size -= n;
		offset += n;
		progress_add(n);
	}
	return 0;
}

static int compare_uuid(const void *key, const void *segment)
{
	const struct uuid *uuid = key;
	return memcmp(uuid->bytes, ((const struct restore_segment *)segment)->uuid.bytes,
		      sizeof(uuid->bytes));
}

static int bucket_import(struct restore_from *from, struct engine *e, const struct uuid *uuid,
			 uint64_t *ret_bytes, uint64_t *ret_unverified, struct reterr *err)
{
	struct bucket *bucket = bucket_of(from);
	const struct restore_segment *segment = bsearch(uuid, bucket->point.segments,
							bucket->point.segment_count,
							sizeof(*segment), compare_uuid);
	struct fetch fetch = {
		.reader = store_cloud_reader(bucket->cloud),
		.segment = segment,
	};
	struct reterr cause = {0};

	*ret_bytes = segment ? segment->length : 0;
	*ret_unverified = 0;
	if (*ret_bytes == 0)
		return 0;
	*ret_unverified = segment->length - (segment->summed ? segment->length_manifest : 0);
	int r = segment_checksum_init(&fetch.checksum, segment->length_manifest);
	if (r == 0)
		r = engine_import_from(e, uuid, segment->length, read_fetch, &fetch, &cause);
	segment_checksum_done(&fetch.checksum);
	return r < 0 ? reterr_set(err, r, "%s", store_why(fetch.err.code ? &fetch.err : &cause, r))
		     : 0;
}

/* ---- Opening and closing --------------------------------------------------------------------- */

static void bucket_close(struct restore_from *from)
{
	struct bucket *bucket = bucket_of(from);
	store_cloud_stop(bucket->cloud);
	store_cloud_free(bucket->cloud);
	restore_point_done(&bucket->point);
	free(bucket);
}

static const struct restore_from_ops bucket_ops = {
	.root = bucket_root,
	.list = bucket_list,
	.import = bucket_import,
	.close = bucket_close,
};

static void warn_lost(const struct restore_point *point)
{
	char uuid[UUID_TEXT_LENGTH + 1];

	for (size_t i = 0; i < point->segment_count; i++) {
		const struct restore_segment *segment = &point->segments[i];
		bool files = segment->class == ENGINE_CLASS_META ||
			     segment->class == ENGINE_CLASS_RESTORED ||
			     engine_class_is_tree((enum engine_class)segment->class);
		if (segment->lost)
			log_warning(
				"segment %s: the object with byte %" PRIu64
				" is missing; the %" PRIu64 " bytes from there on are left out%s",
				uuid_format(&segment->uuid, uuid), segment->length, segment->lost,
				files ? ", and files may be missing or outdated" : "");
	}
}

int restore_choose_point(struct block_store *remote, const struct restore_options *options,
			 struct reterr *err, struct restore_point *ret)
{
	struct reterr cause = {0};
	int r;

	if (options->at_ns)
		r = history_find(remote, options->at_ns, options->accept, &cause, ret);
	else if (options->accept)
		r = restore_point_find_left(remote, &cause, ret);
	else
		r = restore_point_find(remote, true, &cause, ret);
	if (r < 0)
		return reterr_set(err, r, "%s%s",
				  r == -ENOENT ? "no store was ever uploaded there: " : "",
				  store_why(&cause, r));
	warn_lost(ret);
	return 0;
}

static int open_bucket(struct bucket *bucket, const struct settings *settings, struct reterr *err)
{
	struct block_store *remote;

	int r = store_cloud_open_remote(settings, STORE_CLOUD_EXISTING, err, &remote);
	if (r < 0)
		return r;
	r = restore_choose_point(remote, &bucket->from.options, err, &bucket->point);
	block_store_free(remote);
	if (r < 0)
		return r;
	const struct store_cloud_options options = {
		.settings = settings,
		.read_only = true,
		.block_size = bucket->point.block_size,
	};
	r = store_cloud_new(&options, err, &bucket->cloud);
	return r < 0 ? r : store_cloud_connect(bucket->cloud, err);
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
	bucket->from.layout = layout_of(&bucket->point.owner);
	bucket->from.time_ns = bucket->point.time_ns;
	*ret = &bucket->from;
	return 0;
}
