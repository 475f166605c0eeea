/* Restores from a directory that has a file and a .sum for each segment (store/backup_dir.h). */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "admin/backup/restore_from.h"
#include "base/fd.h"
#include "base/hash.h"
#include "engine/engine.h"
#include "process/io.h"
#include "process/log.h"
#include "process/progress.h"
#include "store/backup_dir.h"
#include "store/store.h"

struct backup {
	struct restore_from from;
	struct backup_dir dir;
	bool accept;
	uint8_t *chunk; /* ENGINE_SUM_SIZE bytes */
};

static struct backup *backup_of(struct restore_from *from)
{
	return (struct backup *)from;
}

static int backup_root(struct restore_from *from, struct engine_root *ret, struct reterr *err)
{
	return backup_dir_read_root(&backup_of(from)->dir, ret, err);
}

static int backup_list(struct restore_from *from, restore_segment_fn *fn, void *arg,
		       struct reterr *err)
{
	return backup_dir_list(&backup_of(from)->dir, fn, arg, err);
}

/* ---- Importing one segment ------------------------------------------------------------------- */

/* A segment file being read. CHUNK holds the MiB at AT, verified if a checksum covers it. */
struct copy {
	uint8_t *chunk;
	int fd;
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
			return reterr_set(&copy->err, -ENODATA,
					  "it became shorter while it was read");
		size_t n = copy->size - skip < size ? copy->size - skip : size;
		memcpy(to, copy->chunk + skip, n);
		to += n;
		size -= n;
		offset += n;
		progress_add(n);
	}
	return 0;
}

/* Compares the file's SIZE with its .sum. Refuses a short file, and counts unverifiable bytes. */
static int check_length(const struct backup *backup, const struct copy *copy, uint64_t size,
			uint64_t *ret_unverified, struct reterr *err)
{
	const struct checksum_file *sums = &copy->sums;

	for (size_t i = 0; i < sums->count; i++)
		if (sums->sums[i].length > ENGINE_SUM_SIZE)
			return reterr_set(err, -EBADMSG, "its .sum has a line of more than a MiB");
	if (size >= sums->length) {
		*ret_unverified = size - sums->length; /* it grew while it was copied */
		return 0;
	}
	if (!backup->accept)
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
	if (!backup->accept)
		return reterr_set(err, -ENODATA,
				  "its .sum covers %" PRIu64 " of %" PRIu64
				  " bytes, and seems truncated; `protofs "
				  "backup` rewrites it, and --allow-data-loss restores the rest "
				  "unverified",
				  sums->length, *size);
	log_warning("segment %s: %" PRIu64 " bytes without checksums are taken unverified", uuid,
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
		return copy->fd;
	if (fstat(copy->fd, &st) < 0)
		return reterr_set(err, -errno, "%s", strerror(errno));
	*ret_size = (uint64_t)st.st_size;
	int r = backup_dir_read_checksums(&backup->dir, segment, &copy->sums, &cause);
	if (r == 0 && backup->dir.made && *ret_size > copy->sums.length)
		return check_rest(backup, segment, &copy->sums, ret_size, err);
	if (r == 0)
		return 0;
	if (r != -ENOENT && r != -EBADMSG)
		return reterr_set(err, r, "%s", store_why(&cause, r));
	if (!backup->accept)
		return reterr_set(
			err, r,
			"%s, so it cannot be verified; --allow-data-loss restores it anyway",
			cause.text);
	if (r == -EBADMSG)
		log_warning("%s; the segment is taken unverified", cause.text);
	return 0;
}

static int backup_import(struct restore_from *from, struct engine *e, const struct uuid *segment,
			 uint64_t *ret_bytes, uint64_t *ret_unverified, struct reterr *err)
{
	struct backup *backup = backup_of(from);
	struct copy copy = {.chunk = backup->chunk, .fd = -1};
	struct reterr cause = {0};

	*ret_bytes = *ret_unverified = 0;
	int r = open_copy(backup, segment, &copy, ret_bytes, err);
	if (r == 0)
		r = check_length(backup, &copy, *ret_bytes, ret_unverified, err);
	if (r == 0 && *ret_bytes > 0) {
		r = engine_import_from(e, segment, *ret_bytes, read_copy, &copy, &cause);
		if (r < 0)
			(void)reterr_set(err, r, "%s",
					 store_why(copy.err.code ? &copy.err : &cause, r));
	}
	checksum_file_done(&copy.sums);
	fd_close(&copy.fd);
	return r;
}

/* ---- Checking the directory ------------------------------------------------------------------ */

static void backup_close(struct restore_from *from)
{
	struct backup *backup = backup_of(from);
	backup_dir_close(&backup->dir);
	free(backup->chunk);
	free(backup);
}

struct verdict {
	bool accept;
	struct reterr *err;
};

/* A segment that was removed during a manual copy also leaves only its .sum. */
static int check_missing(void *arg, const struct uuid *segment, uint64_t size)
{
	const struct verdict *verdict = arg;
	char uuid[UUID_TEXT_LENGTH + 1];

	(void)uuid_format(segment, uuid);
	if (!verdict->accept && size == 0)
		return reterr_set(
			verdict->err, -ENODATA,
			"the copy has no segment %s, which it lists; --allow-data-loss skips "
			"it",
			uuid);
	if (!verdict->accept)
		return reterr_set(verdict->err, -ENODATA,
				  "the copy has no segment %s, whose .sum covers %" PRIu64
				  " bytes; "
				  "--allow-data-loss skips it",
				  uuid, size);
	log_warning("the copy has no segment %s%s", uuid, size ? ", only its .sum" : "");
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
	if (!backup->accept)
		return reterr_set(
			err, -ENODATA,
			"this backup was never finished, so segments may be missing; "
			"`protofs backup` finishes it, --allow-data-loss takes what is there");
	log_warning("'%s' was never finished: segments may be missing", backup->dir.path);
	return 0;
}

static int check_files(const struct backup *backup, struct reterr *err)
{
	size_t count;
	int r = backup_dir_name_files(&backup->dir, &count, err);

	return r < 0 || count == 0 || backup->accept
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

int restore_from_backup(const char *dir, bool accept, struct reterr *err, struct restore_from **ret)
{
	struct backup *backup = calloc(1, sizeof(*backup));
	if (!backup)
		return reterr_set(err, -ENOMEM, "out of memory");
	backup->from.ops = &backup_ops;
	backup->accept = accept;
	backup->chunk = io_alloc(ENGINE_SUM_SIZE);
	backup->dir = (struct backup_dir){.top = -1, .segments = -1};
	int r = backup->chunk ? backup_dir_open(dir, &backup->dir, err)
			      : reterr_set(err, -ENOMEM, "out of memory");
	if (r == 0)
		r = check_finished(backup, err);
	if (r == 0) {
		struct verdict verdict = {.accept = accept, .err = err};
		r = backup_dir_list_missing(&backup->dir, check_missing, &verdict, err);
	}
	if (r == 0)
		r = warn_unlisted(backup, err);
	if (r == 0)
		r = check_files(backup, err);
	if (r < 0) {
		backup_close(&backup->from);
		return r;
	}
	backup->from.layout = backup->dir.layout;
	*ret = &backup->from;
	return 0;
}
