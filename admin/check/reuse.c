/* Compares the times at which the segments of a store and of its backup were created. */
#include "admin/check/reuse.h"

#include <errno.h>
#include <stdlib.h>

#include "admin/restore/restore_from.h"
#include "base/array.h"
#include "base/compare.h"
#include "base/text/utc.h"
#include "engine/engine.h"
#include "engine/meta/catalogue.h"
#include "process/log.h"
#include "store/store.h"

/* Only clients choose UUIDs. An imported segment has the time of its import, and yet the same bytes. */
static int note_client_segment(void *arg, const struct catalogue_record *record)
{
	struct fsck_reuses *reuses = arg;

	if (record->class != ENGINE_CLASS_FOREIGN || record->state == CATALOGUE_REMOVED)
		return 0;
	return ARRAY_APPEND(
		reuses, items,
		(struct fsck_reuse){.segment = record->uuid, .created_ns = record->created_ns});
}

static int list_client_segments(struct disk *disk, const struct uuid *store,
				struct fsck_reuses *ret, struct reterr *err)
{
	struct catalogue *catalogue = NULL;
	struct reterr why = {0};

	const int r = catalogue_open(disk, store, true, note_client_segment, ret, &why, &catalogue);
	catalogue_close(catalogue);
	if (r == 0 || r == -EBADMSG || r == -ENOENT) /* the check reports a damaged catalogue */
		return 0;
	return reterr_set(err, r, "%s", store_why(&why, r));
}

/* A later time in the backup proves nothing: a damaged catalogue can keep the record of a predecessor. */
static void compare_times(struct fsck_reuses *reuses, const struct point_details *details)
{
	for (size_t i = 0; i < reuses->count; i++) {
		struct fsck_reuse *reuse = &reuses->items[i];
		const uint64_t ns = point_details_times(details, &reuse->segment).created_ns;
		if (ns != 0 && ns < reuse->created_ns)
			reuse->older_ns = ns;
	}
}

/*
 * A plain copy may keep a file from any of its recovery points, so all are compared. The walk ends
 * at a point that has no details or is damaged.
 */
static int compare_points(struct fsck_reuses *reuses, const char *path, struct reterr *err)
{
	struct restore_options options = {.for_repair = true};

	for (bool goes_on = reuses->count > 0; goes_on;) {
		struct restore_from *from;
		struct reterr why = {0};

		const int r = restore_from_backup(path, &options, &why, &from);
		if (r == -ERANGE || r == -EBADMSG)
			return 0;
		if (r < 0)
			return reterr_set(err, r, "'%.200s': %s", path, store_why(&why, r));
		compare_times(reuses, &from->details);
		goes_on = from->details.block_size != 0 && from->time_ns > 1;
		options.at_ns = from->time_ns - 1;
		from->ops->close(from);
	}
	return 0;
}

int fsck_reuses_load(struct disk *disk, const struct uuid *store, const char *path,
		     struct fsck_reuses *ret, struct reterr *err)
{
	size_t kept = 0;

	int r = list_client_segments(disk, store, ret, err);
	if (r == 0)
		r = compare_points(ret, path, err);
	for (size_t i = 0; i < ret->count; i++)
		if (ret->items[i].older_ns != 0)
			ret->items[kept++] = ret->items[i];
	ret->count = kept;
	SORT(ret->items, ret->count, compare_uuids);
	return r;
}

void fsck_reuses_done(struct fsck_reuses *reuses)
{
	free(reuses->items);
	*reuses = (struct fsck_reuses){0};
}

struct fsck_reuse *fsck_reuses_find(const struct fsck_reuses *reuses, const struct uuid *segment)
{
	return SEARCH(segment, reuses->items, reuses->count, compare_uuids);
}

void fsck_reuse_report(struct fsck_reuse *reuse)
{
	char uuid[UUID_TEXT_LENGTH + 1], time[UTC_TEXT_SIZE];

	if (!reuse->is_reported)
		log_error(
			"segment %s: the backup records an older segment with this UUID, created at %s, "
			"so only bytes that match the store's checksums are taken from it. If you know "
			"that it has the right bytes, run `cp BACKUP/wal/* DIR`, and use --from DIR",
			uuid_format(&reuse->segment, uuid), utc_format(reuse->older_ns, time));
	reuse->is_reported = true;
}
