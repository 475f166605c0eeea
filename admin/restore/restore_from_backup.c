/* Restores from a directory that has a file and a .sum for each segment (admin/backup/backup_dir.h). */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "admin/backup/backup_dir.h"
#include "admin/backup/backup_lineage.h"
#include "admin/backup/portable_copy.h"
#include "admin/restore/backup_reader.h"
#include "admin/restore/restore_from.h"
#include "base/model/bookmark.h"
#include "base/model/errors.h"
#include "base/os/dir_iter.h"
#include "base/text/utc.h"
#include "codec/point_file.h"
#include "engine/engine.h"
#include "process/log.h"
#include "store/lineage.h"
#include "store/store.h"

struct backup {
	struct restore_from from;
	struct backup_dir dir;
	struct backup_reader *reader;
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

static int backup_precedes(struct restore_from *from, const char *path,
			   const struct store_description *store, struct reterr *err)
{
	const struct backup_dir *dir = &backup_of(from)->dir;
	struct backup_origin origin = {.store = store->uuid};

	if (dir->bookmark && bookmark_find(path, dir->bookmark) > 0)
		origin.bookmark = dir->bookmark;
	const int r = store_lineage_of(path, &store->uuid, store_role_follows(store->role),
				       &origin.lineage, err);
	return r < 0 ? r : backup_is_succeeded(dir, &origin);
}

static int backup_list(struct restore_from *from, restore_segment_fn *fn, void *arg,
		       struct reterr *err)
{
	return backup_reader_list(backup_of(from)->reader, fn, arg, err);
}

/* An interrupted copy has the new point file, but only the segments of the previous one. */
static void suggest_earlier_point(struct backup *backup)
{
	char time[UTC_TEXT_SIZE];
	uint64_t oldest_ns, earlier_ns = 0;

	backup->suggested = true;
	if (backup->from.options.for_repair || backup->dir.point.time_ns == 0 ||
	    backup_dir_points(&backup->dir, backup->dir.point.time_ns - 1, &oldest_ns, &earlier_ns,
			      nullptr) < 0 ||
	    earlier_ns == 0)
		return;
	log_warning("if the last copy was interrupted, --at %s restores the one before",
		    utc_format(earlier_ns, time));
}

static int backup_read(struct restore_from *from, const struct segment_range *range, void *data,
		       struct reterr *err)
{
	struct backup *backup = backup_of(from);

	const int r = backup_reader_read(backup->reader, range, data, err);
	if (!backup->suggested && from->problems > 0 && (from->incomplete || from->lost.count > 0))
		suggest_earlier_point(backup);
	return r;
}

static int backup_coverage(struct restore_from *from, const struct uuid *segment,
			   struct restore_coverage *ret, struct reterr *err)
{
	return backup_reader_coverage(backup_of(from)->reader, segment, ret, err);
}

static int backup_read_raw(struct restore_from *from, const struct segment_range *range, void *data,
			   size_t *ret, struct reterr *err)
{
	return backup_reader_read_raw(backup_of(from)->reader, range, data, ret, err);
}

static void backup_close(struct restore_from *from)
{
	struct backup *backup = backup_of(from);

	restore_from_done(from);
	backup_reader_free(backup->reader);
	backup_dir_close(&backup->dir);
	free(backup);
}

/* ---- Checking the directory ------------------------------------------------------------------ */

/* Returns -ESTALE if SEGMENT's file was modified more than an hour after the point file. */
static int check_mtime(void *arg, const struct uuid *segment, uint64_t)
{
	const struct backup *backup = arg;
	char uuid[UUID_TEXT_LENGTH + 1], name[POINT_FILE_NAME_SIZE];
	struct stat point, file;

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
	struct reterr cause = {};

	const int r = backup_dir_choose_point(dir, at_ns, &cause);
	if (r < 0 && (r != -EBADMSG || at_ns))
		return reterr_set(err, r, "%s", cause.text);
	if (r < 0)
		restore_from_flaw(&backup->from, RESTORE_FLAW_LOSS,
				  "%s: using all segments that exist", cause.text);
	backup->from.time_ns = dir->has_list ? dir->time_ns : dir->point.time_ns;
	if (!at_ns && !dir->has_list && dir->point.time_ns &&
	    backup_dir_list(dir, check_mtime, backup, nullptr) == -ESTALE)
		log_warning("some segments are much newer than the point that is restored; if they "
			    "were copied without their point file, delete the files .point-*");
	return 0;
}

static int check_covered(void *arg, const struct uuid *segment, uint64_t size)
{
	const struct point_segment *listed = backup_dir_find(arg, segment);

	return listed && size <= listed->length ? 0 : -ESTALE;
}

/* The spare may be stale. */
static bool spare_covers_all(struct backup_dir *dir)
{
	return dir->has_list && backup_dir_list(dir, check_covered, dir, nullptr) == 0 &&
	       backup_dir_list_others(dir, check_covered, dir, nullptr) == 0;
}

static void check_record(struct backup *backup)
{
	struct backup_dir *dir = &backup->dir;

	if (dir->unfinished)
		restore_from_flaw(&backup->from, RESTORE_FLAW_LOSS,
				  "this backup was never finished, so segments may be missing; "
				  "`protofs backup` finishes it");
	if (dir->damage.code == 0 || (!dir->has_list && dir->point.time_ns))
		return;
	restore_from_flaw(&backup->from,
			  spare_covers_all(dir) ? RESTORE_FLAW_HARMLESS : RESTORE_FLAW_LOSS,
			  "%s; using %s", dir->damage.text,
			  dir->has_list ? "the point in roots/spare"
					: "all segments that exist, without a root");
}

static int check_spare(struct backup *backup, struct reterr *err)
{
	struct reterr why = {};

	const int r = backup_dir_check_spare(&backup->dir, &why);
	if (r == -EBADMSG)
		restore_from_flaw(&backup->from, RESTORE_FLAW_HARMLESS, "%s", why.text);
	return r < 0 && r != -EBADMSG ? reterr_set(err, r, "%s", why.text) : 0;
}

struct others {
	struct uuid first;
	uint64_t count;
};

static int count_other(void *arg, const struct uuid *segment, uint64_t)
{
	struct others *others = arg;

	if (others->count++ == 0)
		others->first = *segment;
	return 0;
}

static int warn_unlisted(const struct backup *backup, struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	struct others others = {};

	int r = backup_dir_list_others(&backup->dir, count_other, &others, err);
	if (others.count)
		log_warning("'%s': skipping %" PRIu64
			    " segments that were removed from the store, or left"
			    " by an interrupted backup. The first is %s",
			    backup->dir.path, others.count, uuid_format(&others.first, uuid));
	return r;
}

static int check_files(struct backup *backup, struct reterr *err)
{
	size_t count;

	const int r = backup_dir_name_files(&backup->dir, &count, err);
	if (r == 0 && count > 0)
		restore_from_flaw(
			&backup->from, RESTORE_FLAW_LOSS,
			"%zu auxiliary files of space/ are left out: `cp` them into .protofs/space/ "
			"of the new mount",
			count);
	return r;
}

/* Up to format 8, a mount could keep its names only in memory. Its log then lacks them. */
static void warn_of_names(const struct backup_dir *dir)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	if (!dir->of_mount || dir->point.format != 0)
		return;
	int r = dir_iter_open(dir->top, "atoms/in", &it);
	if (dir_iter_next(&it, &r))
		log_warning(
			"the original did not store the names of records, so a restore has its atoms, but not the names in "
			".protofs/atoms/in, such as '%s'",
			it.name);
}

/* An export, or a copy of a mount without wal/, has ordinary files that no segment holds. */
static int check_beside_space(struct backup *backup, struct reterr *err)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	int r = dir_iter_open(backup->dir.top, ".", &it);
	while (dir_iter_next(&it, &r)) {
		if (strcmp(it.name, "space") == 0 || strcmp(it.name, "roots") == 0 ||
		    strcmp(it.name, "lost+found") == 0)
			continue;
		restore_from_flaw(
			&backup->from, RESTORE_FLAW_LOSS,
			"it has no wal/, so only space/ is read. All other files, such as '%s', are left "
			"out: `cp -a` them into the new mount",
			it.name);
		return 0;
	}
	return r < 0 ? reterr_set(err, r, "cannot list its files: %s", strerror(-r)) : 0;
}

static int note_bytes(void *arg, const struct uuid *, uint64_t size)
{
	*(bool *)arg |= size > 0;
	return 0;
}

static int check_not_empty(struct backup *backup, struct reterr *err)
{
	bool found = backup->from.time_ns != 0;

	const int r = found ? 0 : backup_list(&backup->from, note_bytes, &found, err);
	return r < 0 || found ? r : -ERR_NO_BACKUP;
}

/* A repair takes single ranges, so it does not need a whole state. */
static int check_state(struct backup *backup, struct reterr *err)
{
	if (backup->from.options.for_repair)
		return check_not_empty(backup, err);
	check_record(backup);
	warn_of_names(&backup->dir);
	int r = check_spare(backup, err);
	if (r == 0)
		r = warn_unlisted(backup, err);
	if (r == 0)
		r = check_files(backup, err);
	if (r == 0)
		r = check_not_empty(backup, err);
	return r == 0 && backup->dir.in_space ? check_beside_space(backup, err) : r;
}

static const struct restore_from_ops backup_ops = {
	.root = backup_root,
	.list = backup_list,
	.read = backup_read,
	.close = backup_close,
	.coverage = backup_coverage,
	.read_raw = backup_read_raw,
	.precedes = backup_precedes,
};

int restore_from_backup(const char *dir, const struct restore_options *options, struct reterr *err,
			struct restore_from **ret)
{
	if (portable_copy_is(dir))
		return restore_from_portable(dir, options, err, ret);
	struct backup *backup = calloc(1, sizeof(*backup));
	if (!backup)
		return reterr_set(err, -ENOMEM, "out of memory");
	backup->from.ops = &backup_ops;
	backup->from.options = *options;
	backup->dir = (struct backup_dir){.top = -1, .segments = -1};
	int r = backup_dir_open(dir, &backup->dir, err);
	if (r == 0)
		r = choose_point(backup, err);
	if (r == 0)
		r = backup_reader_new(&backup->dir, &backup->from, &backup->reader, err);
	if (r == 0)
		r = check_state(backup, err);
	if (r == 0 && point_details_copy(&backup->dir.point.details, &backup->from.details) < 0)
		r = reterr_set(err, -ENOMEM, "out of memory");
	if (r < 0) {
		backup_close(&backup->from);
		return r == -ERR_NO_BACKUP ? restore_from_portable(dir, options, err, ret) : r;
	}
	backup->from.layout = backup->dir.point.layout != LAYOUT_STANDARD ? backup->dir.point.layout
									  : backup->dir.layout;
	backup->from.lineage = backup->dir.lineage;
	backup->from.of_follower = backup->dir.of_follower;
	backup->from.has_file_copies = backup->dir.of_mount;
	backup->from.unlisted = !backup->dir.has_list && backup->dir.point.time_ns == 0;
	*ret = &backup->from;
	return 0;
}
