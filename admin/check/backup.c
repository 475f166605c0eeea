/* Presents a backup to a repair as two remote_readers. */
#include "admin/check/backup.h"

#include <errno.h>
#include <stdlib.h>

#include "admin/restore/restore_from.h"
#include "engine/engine.h"
#include "store/store.h"

struct reader {
	struct remote_reader reader;
	struct fsck_backup *backup;
};

struct fsck_backup {
	struct reader verified, raw;
	struct restore_from *from;
	struct reterr error;         /* see fsck_backup_error() */
	struct segment_range listed; /* the segment that was last looked up in the list */
};

/* ---- Lengths -------------------------------------------------------------------------------- */

static int match_segment(void *arg, const struct uuid *segment, uint64_t size)
{
	struct segment_range *wanted = arg;

	if (uuid_equal(segment, &wanted->segment))
		wanted->to = size;
	return 0;
}

static int find_coverage(struct fsck_backup *backup, const struct uuid *segment,
			 struct restore_coverage *ret, struct reterr *err)
{
	struct restore_from *from = backup->from;

	if (from->ops->coverage)
		return from->ops->coverage(from, segment, ret, err);
	if (!uuid_equal(segment, &backup->listed.segment)) {
		struct segment_range wanted = {.segment = *segment};
		const int r = from->ops->list(from, match_segment, &wanted, err);
		if (r < 0)
			return r;
		backup->listed = wanted;
	}
	ret->recorded = ret->verified = backup->listed.to;
	return 0;
}

uint64_t fsck_backup_length(struct fsck_backup *backup, const struct uuid *segment)
{
	struct restore_coverage coverage = {};
	struct reterr why = {};

	const int r = find_coverage(backup, segment, &coverage, &why);
	if (r < 0)
		(void)reterr_set(&backup->error, r, "the backup cannot be read: %s",
				 store_why(&why, r));
	return coverage.recorded;
}

int fsck_backup_error(const struct fsck_backup *backup, struct reterr *err)
{
	return backup->error.code ? reterr_set(err, backup->error.code, "%s", backup->error.text)
				  : 0;
}

/* ---- Readers -------------------------------------------------------------------------------- */

static int read_raw(struct remote_reader *reader, const struct uuid *segment, void *data,
		    size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	struct restore_from *from = ((struct reader *)reader)->backup->from;
	const struct segment_range range = {*segment, offset, offset + size};

	return from->ops->read_raw(from, &range, data, ret, err);
}

/* Shortens RANGE to the bytes that have a checksum. */
static int keep_verifiable(struct fsck_backup *backup, struct segment_range *range,
			   struct reterr *err)
{
	struct restore_coverage coverage;

	const int r = find_coverage(backup, &range->segment, &coverage, err);
	if (r < 0)
		return r;
	if (range->from >= coverage.verified)
		return reterr_set(err, -ENOENT, "the backup has no checksum for these bytes");
	if (range->to > coverage.verified)
		range->to = coverage.verified;
	return 0;
}

static int read_verified(struct remote_reader *reader, const struct uuid *segment, void *data,
			 size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	struct fsck_backup *backup = ((struct reader *)reader)->backup;
	struct segment_range range = {*segment, offset, offset + size};

	int r = keep_verifiable(backup, &range, err);
	if (r == 0)
		r = restore_from_read_intact(backup->from, &range, data, &size, err);
	if (r < 0)
		return r;
	/* The read may have found the checksums damaged. */
	range.to = offset + size;
	r = keep_verifiable(backup, &range, err);
	if (r == 0)
		*ret = (size_t)(range.to - offset);
	return r;
}

/* The failed read has recorded a lost range, unless it began beyond the backup's checksums. */
static int next_piece(struct remote_reader *reader, const struct uuid *segment, uint64_t offset,
		      uint64_t *ret, struct reterr *)
{
	const struct restore_from *from = ((struct reader *)reader)->backup->from;
	const struct segment_range rest = {*segment, offset, UINT64_MAX};
	struct segment_range lost;

	*ret = segment_ranges_find(&from->lost, &rest, &lost) ? lost.to : UINT64_MAX;
	return 0;
}

struct remote_reader *fsck_backup_verified(struct fsck_backup *backup)
{
	return &backup->verified.reader;
}

struct remote_reader *fsck_backup_raw(struct fsck_backup *backup)
{
	return backup->from->ops->read_raw ? &backup->raw.reader : nullptr;
}

int fsck_backup_roots(struct fsck_backup *backup, const char *path,
		      const struct store_description *store, struct engine_root *ret,
		      const struct root_history **ret_history, struct reterr *err)
{
	static const struct root_history none;
	struct restore_from *from = backup->from;
	struct reterr why = {};

	int r = from->ops->precedes ? from->ops->precedes(from, path, store, err) : 0;
	if (r < 0)
		return r;
	r = r > 0 ? from->ops->root(from, ret, &why) : -ENOENT;
	if (r < 0 && r != -ENOENT && r != -EBADMSG)
		return reterr_set(err, r, "the backup cannot be read: %s", store_why(&why, r));
	if (r < 0)
		ret->seq = 0;
	*ret_history = root_history_is_valid(&from->details.history, ret->seq)
			       ? &from->details.history
			       : &none;
	return 0;
}

/* ---- Opening and closing --------------------------------------------------------------------- */

int fsck_backup_open(const char *path, struct fsck_backup **ret, struct reterr *err)
{
	static const struct remote_reader_ops raw_ops = {.read = read_raw};
	static const struct remote_reader_ops verified_ops = {.read = read_verified,
							      .optional.next_piece = next_piece};
	const struct restore_options options = {.for_repair = true};
	struct fsck_backup *backup = calloc(1, sizeof(*backup));

	if (!backup)
		return reterr_set(err, -ENOMEM, "out of memory");
	const int r = restore_from_backup(path, &options, err, &backup->from);
	if (r < 0) {
		free(backup);
		return r;
	}
	backup->verified = (struct reader){{&verified_ops}, backup};
	backup->raw = (struct reader){{&raw_ops}, backup};
	*ret = backup;
	return 0;
}

void fsck_backup_close(struct fsck_backup *backup)
{
	if (!backup)
		return;
	backup->from->ops->close(backup->from);
	free(backup);
}
