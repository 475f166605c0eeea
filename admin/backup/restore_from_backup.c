/* Restores from a directory that has a file and a .sum for each segment (admin/backup/backup_dir.h). */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "admin/backup/backup_dir.h"
#include "admin/backup/restore_from.h"
#include "base/fd.h"
#include "base/hash.h"
#include "base/io.h"
#include "base/utc.h"
#include "cloud/manifest/segment_checksum.h"
#include "codec/point_file.h"
#include "engine/engine.h"
#include "process/log.h"
#include "process/progress.h"
#include "store/store.h"

struct backup {
	struct restore_from from;
	struct backup_dir dir;
	struct point_file point; /* of a manual copy, sorted by UUID; time 0: it has none */
	uint8_t *chunk;          /* ENGINE_SUM_SIZE bytes */
	bool suggested;          /* an earlier point */
};

static struct backup *backup_of(struct restore_from *from)
{
	return (struct backup *)from;
}

static int backup_root(struct restore_from *from, struct engine_root *ret, struct reterr *err)
{
	const struct backup *backup = backup_of(from);

	if (backup->point.time_ns == 0)
		return backup_dir_read_root(&backup->dir, ret, err);
	*ret = backup->point.root;
	return ret->seq ? 0 : reterr_set(err, -ENOENT, "the store had no root");
}

/* Includes the segments whose files are missing, so that their import reports them. */
static int backup_list(struct restore_from *from, restore_segment_fn *fn, void *arg,
		       struct reterr *err)
{
	const struct backup *backup = backup_of(from);
	int r = 0;

	if (backup->point.time_ns == 0) {
		r = backup_dir_list(&backup->dir, fn, arg, err);
		return r < 0 ? r : backup_dir_list_missing(&backup->dir, fn, arg, err);
	}
	for (size_t i = 0; r == 0 && i < backup->point.count; i++)
		r = fn(arg, &backup->point.segments[i].uuid, backup->point.segments[i].length);
	return r;
}

/* ---- Importing one segment ------------------------------------------------------------------- */

/* A segment file being read. CHUNK holds the MiB at AT, verified if a checksum covers it. */
struct copy {
	uint8_t *chunk;
	int fd;
	const struct point_segment *listed; /* in the point file, or NULL */
	bool by_point; /* LISTED's checksum verifies the copy instead of SUMS */
	struct segment_checksum checksum;
	struct checksum_file sums;
	uint64_t at;
	size_t size; /* valid bytes in CHUNK */
	struct reterr err;
};

static int load(struct copy *copy, uint64_t at)
{
	size_t line = (size_t)(at / ENGINE_SUM_SIZE);
	size_t n = 0;
	int r = fd_read_at(copy->fd, copy->chunk, ENGINE_SUM_SIZE, at, &n);

	copy->size = 0;
	if (r < 0)
		return reterr_set(&copy->err, r, "cannot read byte %" PRIu64 ": %s", at,
				  strerror(-r));
	copy->at = at;
	copy->size = n;
	if (line >= copy->sums.count)
		return 0;
	const struct engine_sum *sum = &copy->sums.sums[line];
	if (n < sum->length)
		return 0; /* truncated, which the operator has accepted */
	struct hash hash = hash_of(copy->chunk, (size_t)sum->length);
	if (!hash_equal(&hash, &sum->hash))
		return reterr_set(&copy->err, -EBADMSG,
				  "the %" PRIu64 " bytes from byte %" PRIu64
				  " on do not match their checksum: the copy "
				  "is corrupt",
				  sum->length, sum->offset);
	return 0;
}

static int read_copy(void *arg, void *data, size_t size, uint64_t offset)
{
	struct copy *copy = arg;
	uint8_t *to = data;

	while (size > 0) {
		uint64_t base = offset - offset % ENGINE_SUM_SIZE;
		if (copy->size == 0 || copy->at != base) {
			int r = load(copy, base);
			if (r < 0)
				return r;
		}
		size_t skip = (size_t)(offset - base);
		if (copy->size <= skip)
			return reterr_set(&copy->err, -ENODATA, "it shrank while being read");
		size_t n = copy->size - skip < size ? copy->size - skip : size;
		memcpy(to, copy->chunk + skip, n);
		if (copy->by_point)
			segment_checksum_add(&copy->checksum, to, n);
		to += n;
		size -= n;
		offset += n;
		progress_add(n);
	}
	if (copy->by_point && segment_checksum_differs(&copy->checksum, &copy->listed->checksum))
		return reterr_set(&copy->err, -EBADMSG,
				  "it does not match its checksum: the copy is corrupt");
	return 0;
}

/* Compares the file's SIZE with its .sum. Refuses a short file, and counts unverifiable bytes. */
static int check_length(const struct backup *backup, const struct copy *copy, uint64_t size,
			uint64_t *ret_unverified, struct reterr *err)
{
	const struct checksum_file *sums = &copy->sums;

	if (size >= sums->length) {
		*ret_unverified = size - sums->length; /* it grew while it was copied */
		return 0;
	}
	if (!backup->from.options.accept)
		return reterr_set(err, -ENODATA,
				  "the copy has %" PRIu64 " bytes, but its .sum covers %" PRIu64
				  "; --allow-data-loss "
				  "restores what exists",
				  size, sums->length);
	log_warning("the copy of a segment ends at byte %" PRIu64 ", its .sum at %" PRIu64, size,
		    sums->length);
	*ret_unverified = size % ENGINE_SUM_SIZE;
	return 0;
}

/* Truncates SIZE to the point. The segment and its .sum may each have been copied at any later time. */
static int cut_to_point(const struct backup *backup, const struct copy *copy, uint64_t *size,
			uint64_t *ret_unverified, struct reterr *err)
{
	const uint64_t length = copy->listed->length;
	const uint64_t verified = copy->sums.length <= *size ? copy->sums.length
							     : *size - *size % ENGINE_SUM_SIZE;

	if (*size >= length)
		*size = length;
	else if (backup->from.options.accept)
		log_warning("the copy of a segment has %" PRIu64 " of %" PRIu64 " bytes", *size,
			    length);
	else
		return reterr_set(err, -ENODATA,
				  "the copy has %" PRIu64 " of its %" PRIu64
				  " bytes; --allow-data-loss restores what exists",
				  *size, length);
	*ret_unverified = copy->by_point || verified >= *size ? 0 : *size - verified;
	return 0;
}

static int check_missing(const struct backup *backup, const struct uuid *segment,
			 struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1];

	if (!backup->from.options.accept)
		return reterr_set(
			err, -ENODATA,
			"the copy has no segment of that name; --allow-data-loss skips it");
	log_warning("the copy has no segment %s", uuid_format(segment, uuid));
	return 0;
}

/*
 * Bytes beyond the checksums normally stem from a later, interrupted backup, and are skipped. But a
 * listed segment whose .sum is empty or ends on a MiB boundary may have a truncated .sum.
 */
static int check_rest(const struct backup *backup, const struct uuid *segment,
		      const struct checksum_file *sums, uint64_t *size, struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1];

	(void)uuid_format(segment, uuid);
	if (!backup->dir.has_list || sums->length % ENGINE_SUM_SIZE != 0) {
		log_warning("segment %s: skipping %" PRIu64 " bytes without checksums, left by an "
			    "interrupted backup",
			    uuid, *size - sums->length);
		*size = sums->length;
		return 0;
	}
	if (!backup->from.options.accept)
		return reterr_set(err, -ENODATA,
				  "its .sum covers %" PRIu64 " of %" PRIu64
				  " bytes, and seems truncated; `protofs "
				  "backup` rewrites it, and --allow-data-loss restores the rest "
				  "unverified",
				  sums->length, *size);
	log_warning("segment %s: %" PRIu64 " bytes without checksums are restored unverified", uuid,
		    *size - sums->length);
	return 0;
}

static int open_copy(const struct backup *backup, const struct uuid *segment, struct copy *copy,
		     uint64_t *ret_size, struct reterr *err)
{
	struct reterr cause = {0};
	struct stat st;

	copy->fd = backup_dir_open_segment(&backup->dir, segment, false, err);
	if (copy->fd < 0)
		return copy->fd == -ENOENT ? check_missing(backup, segment, err) : copy->fd;
	if (fstat(copy->fd, &st) < 0)
		return reterr_set(err, -errno, "%s", strerror(errno));
	*ret_size = (uint64_t)st.st_size;
	copy->by_point = copy->listed && copy->listed->has_checksum &&
			 *ret_size >= copy->listed->length;
	if (copy->by_point)
		return segment_checksum_init(&copy->checksum, copy->listed->length);
	int r = backup_dir_read_checksums(&backup->dir, segment, &copy->sums, &cause);
	for (size_t i = 0; i < copy->sums.count; i++)
		if (copy->sums.sums[i].length > ENGINE_SUM_SIZE)
			return reterr_set(err, -EBADMSG,
					  "a line of its .sum covers more than 1 MiB");
	if (r == 0 && backup->dir.made && *ret_size > copy->sums.length)
		return check_rest(backup, segment, &copy->sums, ret_size, err);
	if (r == 0)
		return 0;
	if (r != -ENOENT && r != -EBADMSG)
		return reterr_set(err, r, "%s", store_why(&cause, r));
	if (!backup->from.options.accept)
		return reterr_set(
			err, r,
			"%s, so it cannot be verified; --allow-data-loss restores it anyway",
			cause.text);
	if (r == -EBADMSG)
		log_warning("%s; the segment is restored unverified", cause.text);
	return 0;
}

/* A struct point_segment begins with its UUID. */
static int compare_uuids(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(struct uuid));
}

/* With data loss allowed, a corrupt copy is imported up to its last verified byte. */
static int import_copy(const struct backup *backup, struct engine *e, const struct uuid *segment,
		       struct copy *copy, uint64_t *size, uint64_t *unverified, struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	struct reterr cause = {0};

	int r = engine_import_from(e, segment, *size, read_copy, copy, &cause);
	if (r < 0 && copy->err.code == -EBADMSG) {
		if (!backup->from.options.accept)
			return reterr_set(err, r, "%.300s; --allow-data-loss restores the rest",
					  copy->err.text);
		*size = copy->by_point ? 0 : copy->at;
		*unverified = 0;
		log_warning("segment %s is truncated at byte %" PRIu64 ": %s",
			    uuid_format(segment, uuid), *size, copy->err.text);
		copy->size = 0;
		copy->err = cause = (struct reterr){0};
		r = *size ? engine_import_from(e, segment, *size, read_copy, copy, &cause) : 0;
	}
	return r < 0 ? reterr_set(err, r, "%s", store_why(copy->err.code ? &copy->err : &cause, r))
		     : 0;
}

/* An interrupted copy has the new point file, but only the segments of the previous one. */
static void suggest_earlier_point(struct backup *backup)
{
	char time[UTC_TEXT_SIZE];
	uint64_t oldest_ns, earlier_ns = 0;

	if (backup->suggested || backup->point.time_ns == 0 ||
	    backup_dir_points(&backup->dir, backup->point.time_ns - 1, &oldest_ns, &earlier_ns,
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
	struct copy copy = {.chunk = backup->chunk, .fd = -1};

	*ret_bytes = *ret_unverified = 0;
	if (backup->point.count > 0)
		copy.listed = bsearch(segment, backup->point.segments, backup->point.count,
				      sizeof(*copy.listed), compare_uuids);
	int r = open_copy(backup, segment, &copy, ret_bytes, err);
	if (r == 0 && copy.fd >= 0)
		r = copy.listed ? cut_to_point(backup, &copy, ret_bytes, ret_unverified, err)
				: check_length(backup, &copy, *ret_bytes, ret_unverified, err);
	if (r == 0 && *ret_bytes > 0)
		r = import_copy(backup, e, segment, &copy, ret_bytes, ret_unverified, err);
	if (r < 0)
		suggest_earlier_point(backup);
	segment_checksum_done(&copy.checksum);
	checksum_file_done(&copy.sums);
	fd_close(&copy.fd);
	return r;
}

/* ---- Checking the directory ------------------------------------------------------------------ */

static void backup_close(struct restore_from *from)
{
	struct backup *backup = backup_of(from);
	backup_dir_close(&backup->dir);
	point_file_done(&backup->point);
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
	if (fstatat(backup->dir.segments, point_file_name(backup->point.time_ns, name), &point, 0) <
		    0 ||
	    fstatat(backup->dir.segments, uuid_format(segment, uuid), &file, 0) < 0)
		return -errno;
	return file.st_mtime - 3600 > point.st_mtime ? -ESTALE : 0;
}

static int choose_point(struct backup *backup, struct reterr *err)
{
	const uint64_t at_ns = backup->from.options.at_ns;
	char time[UTC_TEXT_SIZE];
	uint64_t oldest_ns;

	int r = backup_dir_points(&backup->dir, at_ns ? at_ns : UINT64_MAX, &oldest_ns,
				  &backup->from.time_ns, err);
	if (r < 0)
		return r;
	if (at_ns && oldest_ns == 0)
		return reterr_set(err, -ERANGE, "it records no time: restore it without --at");
	if (at_ns && backup->from.time_ns == 0)
		return reterr_set(err, -ERANGE, "the earliest time that can be restored is %s",
				  utc_format(oldest_ns, time));
	if (backup->from.time_ns == 0 || backup->dir.has_list)
		return 0;
	r = backup_dir_read_point(&backup->dir, backup->from.time_ns, &backup->point, err);
	if (r == 0 && !at_ns && backup_dir_list(&backup->dir, check_mtime, backup, NULL) == -ESTALE)
		log_warning("some segments are much newer than the point that is restored; if they "
			    "were copied without their point file, delete the files .point-*");
	if (r == 0 && backup->point.count > 0)
		qsort(backup->point.segments, backup->point.count, sizeof(*backup->point.segments),
		      compare_uuids);
	return r;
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
		r = warn_unlisted(backup, err);
	if (r == 0)
		r = check_files(backup, err);
	if (r < 0) {
		backup_close(&backup->from);
		return r;
	}
	backup->from.layout = backup->dir.layout;
	backup->from.of_follower = backup->dir.of_follower || backup->point.of_follower;
	*ret = &backup->from;
	return 0;
}
