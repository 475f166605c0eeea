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

struct comparison {
	struct fsck_reuses *reuses; /* sorted; a damaged catalogue may repeat a UUID */
	const struct restore_from *from;
};

/* A later time in the backup proves nothing: a damaged catalogue can keep the record of a predecessor. */
static int compare_segment(void *arg, const struct uuid *segment, uint64_t size)
{
	const struct comparison *c = arg;
	struct fsck_reuse *items = c->reuses->items;
	const size_t count = c->reuses->count;
	const uint64_t created_ns = point_details_times(&c->from->details, segment).created_ns;
	const uint64_t existed_ns = created_ns ? created_ns : c->from->time_ns;

	for (size_t i = array_lower_bound(items, count, sizeof(*items), segment, compare_uuids);
	     size > 0 && i < count && uuid_equal(&items[i].segment, segment); i++)
		if (existed_ns < items[i].created_ns)
			items[i].older_ns = existed_ns;
	return 0;
}

static int compare_point(struct fsck_reuses *reuses, struct restore_from *from, struct reterr *err)
{
	struct comparison comparison = {reuses, from};

	return from->time_ns ? from->ops->list(from, compare_segment, &comparison, err) : 0;
}

/* The time at which to look for the point before that of FROM, or 0 if it has no details. */
static uint64_t time_before(const struct restore_from *from)
{
	return from->details.block_size && from->time_ns ? from->time_ns - 1 : 0;
}

/* A copy of wal/ may keep a file from any of its points. The walk ends at a damaged one. */
static int compare_earlier_points(struct fsck_reuses *reuses, const char *path, uint64_t at_ns,
				  struct reterr *err)
{
	int r = 0;

	while (r == 0 && at_ns != 0) {
		const struct restore_options options = {.for_repair = true, .at_ns = at_ns};
		struct restore_from *from;
		struct reterr why = {0};

		r = restore_from_backup(path, &options, &why, &from);
		if (r == -ERANGE || r == -EBADMSG)
			return 0;
		if (r < 0)
			return reterr_set(err, r, "'%.200s': %s", path, store_why(&why, r));
		r = compare_point(reuses, from, err);
		at_ns = time_before(from);
		from->ops->close(from);
	}
	return r;
}

int fsck_reuses_load(struct disk *disk, const struct uuid *store, struct restore_from *backup,
		     const char *path, struct fsck_reuses *ret, struct reterr *err)
{
	size_t kept = 0;

	int r = list_client_segments(disk, store, ret, err);
	if (r < 0 || ret->count == 0)
		return r;
	SORT(ret->items, ret->count, compare_uuids);
	r = compare_point(ret, backup, err);
	if (r == 0)
		r = compare_earlier_points(ret, path, time_before(backup), err);
	for (size_t i = 0; i < ret->count; i++)
		if (ret->items[i].older_ns != 0)
			ret->items[kept++] = ret->items[i];
	ret->count = kept;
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
	char uuid[UUID_TEXT_LENGTH + 1], older[UTC_TEXT_SIZE], created[UTC_TEXT_SIZE];

	if (!reuse->is_reported)
		log_error(
			"segment %s: the backup records an older segment with this UUID: that one existed "
			"at %s, and the store's was created at %s. The repair takes only bytes that match "
			"the store's checksums. If both have the same bytes, as after the backup was "
			"copied back, add --trust-backup",
			uuid_format(&reuse->segment, uuid), utc_format(reuse->older_ns, older),
			utc_format(reuse->created_ns, created));
	reuse->is_reported = true;
}
