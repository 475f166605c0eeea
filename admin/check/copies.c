/* Opens the backup and the cloud from which a repair can fetch data. */
#include "admin/check/copies.h"

#include <errno.h>

#include "admin/check/backup.h"
#include "base/compare.h"
#include "cloud/manifest/segment_checksum.h"
#include "engine/fetch.h"
#include "store/attach/attach.h"
#include "store/follow/catch_up.h"
#include "store/remote/cloud.h"

static int add_cloud(struct store *local, struct fsck_copies *copies, struct reterr *err)
{
	const struct store_description *store = &copies->description;

	int r = store_load_settings(local, err);
	if (r < 0)
		return r;
	if (!local->settings->cloud) {
		/* A removed setting opts out of the cloud. A lost file makes it unreachable. */
		if (store->in_cloud && !settings_exist(local->path))
			copies->readers[copies->count++] = nullptr;
		return 0;
	}
	const struct store_cloud_options options = {
		.settings = local->settings,
		.store = local->path,
		.block_size = store->block_size,
		.node = store->node,
		.in_cloud = true,
		.read_only = true,
	};
	r = store_cloud_new(&options, err, &copies->cloud);
	if (r == 0)
		copies->readers[copies->count++] = store_cloud_reader(copies->cloud);
	return r;
}

int fsck_copies_open(struct store *store, bool repair, const char *backup, struct fsck_copies *ret,
		     struct reterr *err)
{
	struct reterr why = {};

	*ret = (struct fsck_copies){};
	int r = backup ? fsck_backup_open(backup, &ret->backup, &why) : 0;
	if (r < 0)
		return reterr_set(err, -EINVAL, "'%.200s': %s", backup, why.text);
	if (ret->backup)
		ret->readers[ret->count++] = fsck_backup_verified(ret->backup);
	r = store_describe(store, &ret->description, err);
	if (r == 0 && ret->description.in_cloud)
		r = fsck_journal_load(store->disk, &ret->description, &ret->journal, err);
	/* An old store that has lost its journal may not know that it has uploaded. */
	if (r == 0 && repair)
		r = add_cloud(store, ret, err);
	ret->verified = ret->count;
	if (ret->backup && fsck_backup_raw(ret->backup))
		ret->readers[ret->count++] = fsck_backup_raw(ret->backup);
	return r;
}

void fsck_copies_done(struct fsck_copies *copies)
{
	fsck_backup_close(copies->backup);
	store_cloud_stop(copies->cloud);
	store_cloud_free(copies->cloud);
	fsck_journal_done(&copies->journal);
	restore_point_done(&copies->point);
	*copies = (struct fsck_copies){};
}

uint64_t fsck_copies_known(struct fsck_copies *copies, const struct uuid *segment)
{
	uint64_t there = fsck_journal_length(&copies->journal, segment);
	uint64_t saved = copies->backup ? fsck_backup_length(copies->backup, segment) : 0;
	return there > saved ? there : saved;
}

static int find_own_point(struct fsck_copies *copies, const struct store *store,
			  struct restore_point *ret, struct reterr *err)
{
	struct block_store *remote;

	if (!copies->cloud)
		return reterr_set(err, -ENOENT, "no bucket is configured");
	int r = store_cloud_remote(copies->cloud, err, &remote);
	if (r == 0)
		r = restore_point_find_holes(remote, RESTORE_BOUNDED, err, ret);
	if (r == 0 && !store_attach_is_own_state(store, ret))
		r = reterr_set(err, -ESTALE,
			       "the bucket has changed since this store last used it");
	return r;
}

int fsck_copies_list_bucket(struct fsck_copies *copies, const struct store *store,
			    struct engine_inherited **ret, size_t *ret_count, struct reterr *err)
{
	CLEANUP(restore_point_done) struct restore_point point = {};

	const int r = find_own_point(copies, store, &point, err);
	return r < 0 ? r : catch_up_describe(&point, ret, ret_count, err);
}

static int add_to_checksum(void *arg, struct slice bytes)
{
	segment_checksum_add(arg, bytes.data, bytes.size);
	return 0;
}

static uint64_t compare_with_manifest(struct fsck_copies *copies, const struct uuid *segment)
{
	CLEANUP(segment_checksum_done) struct segment_checksum sum = {};
	struct remote_reader *reader = fsck_backup_verified(copies->backup);
	const struct fetch backup = {.copies = &reader, .count = 1, .segment = segment};
	const struct restore_segment *listed =
		SEARCH(segment, copies->point.segments, copies->point.segment_count, compare_uuids);
	uint64_t at = 0;

	/* A missing object clears SUMMED, but not SUM. An unknown one matches nothing. */
	if (!listed || segment_checksum_init(&sum, listed->length_manifest) < 0 ||
	    fetch_range(&backup, &at, listed->length_manifest, add_to_checksum, &sum,
			&(struct reterr){}) < 0)
		return 0;
	return segment_checksum_differs(&sum, &listed->sum) ? 0 : at;
}

uint64_t fsck_copies_confirmed(struct fsck_copies *copies, const struct store *store,
			       const struct uuid *segment)
{
	if (!copies->has_point &&
	    find_own_point(copies, store, &copies->point, &(struct reterr){}) < 0) {
		restore_point_done(&copies->point);
		copies->point = (struct restore_point){};
	}
	copies->has_point = true;
	if (!uuid_equal(segment, &copies->confirmed.segment))
		copies->confirmed =
			(struct segment_range){*segment, 0, compare_with_manifest(copies, segment)};
	return copies->confirmed.to;
}
