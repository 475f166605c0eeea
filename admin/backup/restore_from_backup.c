/* Restores from a directory that has a file and a .sum for each segment (admin/backup/backup_dir.h). */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "admin/backup/backup_dir.h"
#include "admin/backup/backup_view.h"
#include "admin/backup/restore_from.h"
#include "admin/backup/restore_segment.h"
#include "base/io.h"
#include "base/utc.h"
#include "codec/point_file.h"
#include "engine/engine.h"
#include "process/log.h"
#include "process/progress.h"

struct backup {
	struct restore_from from;
	struct backup_dir dir;
	struct backup_view *view;
	uint8_t *chunk; /* ENGINE_SUM_SIZE bytes */
	bool suggested; /* an earlier point */
};

static struct backup *backup_of(struct restore_from *from)
{
	return (struct backup *)from;
}

static int backup_root(struct restore_from *from, struct engine_root *ret, struct reterr *err)
{
	const struct backup_dir *dir = &backup_of(from)->dir;

	const int r = backup_dir_read_root(dir, ret, err);
	/* check_record() has reported the damage. */
	return backup_dir_is_damage(r) && dir->damage.code && !dir->has_list ? -ENOENT : r;
}

/* Includes the segments whose files are missing, so that their import reports them. */
static int backup_list(struct restore_from *from, restore_segment_fn *fn, void *arg,
		       struct reterr *err)
{
	const struct backup *backup = backup_of(from);
	int r = 0;

	if (backup->dir.point.time_ns == 0) {
		r = backup_dir_list(&backup->dir, fn, arg, err);
		return r < 0 ? r : backup_dir_list_missing(&backup->dir, fn, arg, err);
	}
	for (size_t i = 0; r == 0 && i < backup->dir.point.count; i++)
		r = fn(arg, &backup->dir.point.segments[i].uuid,
		       backup->dir.point.segments[i].length);
	return r;
}

/* An interrupted copy has the new point file, but only the segments of the previous one. */
static void suggest_earlier_point(struct backup *backup)
{
	char time[UTC_TEXT_SIZE];
	uint64_t oldest_ns, earlier_ns = 0;

	if (backup->suggested || backup->dir.point.time_ns == 0 ||
	    backup_dir_points(&backup->dir, backup->dir.point.time_ns - 1, &oldest_ns, &earlier_ns,
			      NULL) < 0 ||
	    earlier_ns == 0)
		return;
	backup->suggested = true;
	log_warning("if the last copy was interrupted, --at %s restores the one before",
		    utc_format(earlier_ns, time));
}

static int backup_import(struct restore_from *from, struct engine *e, const struct uuid *segment,
			 uint64_t *ret_bytes, uint64_t *ret_unverified, struct reterr *err)
{
	struct backup *backup = backup_of(from);
	struct restore_segment job = {
		.dir = &backup->dir,
		.engine = e,
		.uuid = segment,
		.accept = from->options.accept,
		.chunk = backup->chunk,
		.accepted = &from->accepted,
	};

	const int r = restore_segment_import(&job, err);
	if (r < 0 || job.damaged)
		suggest_earlier_point(backup);
	*ret_bytes = job.length;
	*ret_unverified = job.unverified;
	return r;
}

struct viewing {
	struct backup_view *view;
	struct reterr *err;
};

static int add_to_view(void *arg, const struct uuid *segment, uint64_t size)
{
	const struct viewing *viewing = arg;
	return backup_view_add(viewing->view, segment, size, viewing->err);
}

static int backup_view(struct restore_from *from, struct engine **ret, struct reterr *err)
{
	struct backup *backup = backup_of(from);

	int r = backup_view_open(&backup->dir, &backup->view, err);
	if (r == 0)
		r = backup_list(from, add_to_view, &(struct viewing){backup->view, err}, err);
	if (r < 0)
		return r;
	*ret = backup_view_engine(backup->view);
	if (from->time_ns == 0 && !engine_segment_next(*ret, 0))
		return reterr_set(err, -ENOENT,
				  "it holds no segment: specify a store, a bucket or a backup");
	return 0;
}

/* ---- Checking the directory ------------------------------------------------------------------ */

static void backup_close(struct restore_from *from)
{
	struct backup *backup = backup_of(from);
	backup_view_close(backup->view);
	backup_dir_close(&backup->dir);
	segment_ranges_done(&from->accepted);
	free(backup->chunk);
	free(backup);
}

/* Returns -ESTALE if SEGMENT's file was modified more than an hour after the point file. */
static int check_mtime(void *arg, const struct uuid *segment, uint64_t size)
{
	const struct backup *backup = arg;
	char uuid[UUID_TEXT_LENGTH + 1], name[POINT_FILE_NAME_SIZE];
	struct stat point, file;

	(void)size;
	if (fstatat(backup->dir.segments, point_file_name(backup->dir.point.time_ns, name), &point,
		    0) < 0 ||
	    fstatat(backup->dir.segments, uuid_format(segment, uuid), &file, 0) < 0)
		return -errno;
	return file.st_mtime - 3600 > point.st_mtime ? -ESTALE : 0;
}

static int choose_point(struct backup *backup, struct reterr *err)
{
	const uint64_t at_ns = backup->from.options.at_ns;
	struct backup_dir *dir = &backup->dir;
	struct reterr cause = {0};

	const int r = backup_dir_choose_point(dir, at_ns, &cause);
	if (r < 0 && (r != -EBADMSG || at_ns))
		return reterr_set(err, r, "%s", cause.text);
	if (r < 0 && !backup->from.options.accept)
		return reterr_set(
			err, r,
			"%s: copy wal/ again; or --allow-data-loss restores all segments that exist",
			cause.text);
	if (r < 0)
		log_warning("%s: restoring all segments that exist", cause.text);
	backup->from.time_ns = dir->has_list ? dir->time_ns : dir->point.time_ns;
	if (!at_ns && !dir->has_list && dir->point.time_ns &&
	    backup_dir_list(dir, check_mtime, backup, NULL) == -ESTALE)
		log_warning("some segments are much newer than the point that is restored; if they "
			    "were copied without their point file, delete the files .point-*");
	return 0;
}

static int check_covered(void *arg, const struct uuid *segment, uint64_t size)
{
	const struct point_segment *listed = backup_dir_find(arg, segment);

	return listed && size <= listed->length ? 0 : -ESTALE;
}

/* An older version that updates the backup leaves the spare stale. */
static bool spare_covers_all(struct backup_dir *dir)
{
	return dir->has_list && backup_dir_list(dir, check_covered, dir, NULL) == 0 &&
	       backup_dir_list_others(dir, check_covered, dir, NULL) == 0;
}

static int check_record(struct backup *backup, struct reterr *err)
{
	struct backup_dir *dir = &backup->dir;
	const char *instead = dir->has_list ? "the point in roots/spare"
					    : "all segments that exist, without a root";

	if (dir->damage.code == 0 || (!dir->has_list && dir->point.time_ns))
		return 0;
	if (!backup->from.options.accept && !spare_covers_all(dir))
		return reterr_set(err, -EBADMSG, "%s; --allow-data-loss restores %s",
				  dir->damage.text, instead);
	log_warning("%s; restoring %s", dir->damage.text, instead);
	return 0;
}

struct others {
	struct uuid first;
	uint64_t count;
};

static int count_other(void *arg, const struct uuid *segment, uint64_t size)
{
	struct others *others = arg;

	(void)size;
	if (others->count++ == 0)
		others->first = *segment;
	return 0;
}

static int warn_unlisted(const struct backup *backup, struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	struct others others = {0};

	int r = backup_dir_list_others(&backup->dir, count_other, &others, err);
	if (others.count)
		log_warning("'%s': skipping %" PRIu64
			    " segments that were removed from the store, or left"
			    " by an interrupted backup. The first is %s",
			    backup->dir.path, others.count, uuid_format(&others.first, uuid));
	return r;
}

/* An unfinished backup has no segment list, so missing segments cannot be detected. */
static int check_finished(const struct backup *backup, struct reterr *err)
{
	if (!backup->dir.unfinished)
		return 0;
	if (!backup->from.options.accept)
		return reterr_set(
			err, -ENODATA,
			"this backup was never finished, so segments may be missing; `protofs "
			"backup` finishes it, and --allow-data-loss restores what exists");
	log_warning("'%s' was never finished: segments may be missing", backup->dir.path);
	return 0;
}

static int check_files(const struct backup *backup, struct reterr *err)
{
	size_t count;
	int r = backup_dir_name_files(&backup->dir, &count, err);

	return r < 0 || count == 0 || backup->from.options.accept
		       ? r
		       : reterr_set(
				 err, -ENODATA,
				 "%zu auxiliary files of space/ would be left out; use "
				 "--allow-data-loss, then `cp` them into space/ of the new mount",
				 count);
}

static const struct restore_from_ops backup_ops = {
	.root = backup_root,
	.list = backup_list,
	.import = backup_import,
	.view = backup_view,
	.close = backup_close,
};

int restore_from_backup(const char *dir, const struct restore_options *options, struct reterr *err,
			struct restore_from **ret)
{
	struct backup *backup = calloc(1, sizeof(*backup));
	if (!backup)
		return reterr_set(err, -ENOMEM, "out of memory");
	backup->from.ops = &backup_ops;
	backup->from.options = *options;
	backup->chunk = io_alloc(ENGINE_SUM_SIZE);
	backup->dir = (struct backup_dir){.top = -1, .segments = -1};
	int r = backup->chunk ? backup_dir_open(dir, &backup->dir, err)
			      : reterr_set(err, -ENOMEM, "out of memory");
	if (r == 0)
		r = check_finished(backup, err);
	if (r == 0)
		r = choose_point(backup, err);
	if (r == 0)
		r = check_record(backup, err);
	if (r == 0)
		r = warn_unlisted(backup, err);
	if (r == 0)
		r = check_files(backup, err);
	if (r < 0) {
		backup_close(&backup->from);
		return r;
	}
	backup->from.layout = backup->dir.layout;
	backup->from.of_follower = backup->dir.of_follower;
	*ret = &backup->from;
	return 0;
}
