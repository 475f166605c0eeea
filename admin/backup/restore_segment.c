/*
 * A copy has up to two independent witnesses: one checksum in the recovery point, and a checksum per
 * MiB in its .sum. In a plain copy, the .sum may be older or newer than the segment's file.
 *
 * 1. If the point has a checksum, import by that alone. A damaged .sum then costs nothing.
 * 2. Otherwise import by the .sum.
 * 3. If either fails, survey the file with the .sum, give up each bad MiB, and import the rest.
 *
 * So an intact copy is read once.
 */
#include "admin/backup/restore_segment.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>

#include "base/fd.h"
#include "cloud/manifest/segment_checksum.h"
#include "engine/damage.h"
#include "process/log.h"
#include "process/progress.h"
#include "store/store.h"

#define NOT_LOADED UINT64_MAX

enum point_check { POINT_UNUSED, POINT_VERIFYING, POINT_MISMATCH };

struct copy {
	struct restore_segment *job;
	char name[UUID_TEXT_LENGTH + 1];
	int fd;                             /* or the error of the open */
	uint64_t size;                      /* of the file */
	const struct point_segment *listed; /* in the point, or NULL */
	enum point_check point;
	struct segment_checksum checksum; /* while POINT_VERIFYING */
	struct checksum_file sums;
	struct segment_ranges lost;
	uint64_t loaded;     /* offset of the MiB in the chunk */
	uint64_t progress;   /* bytes reported so far */
	struct reterr fault; /* of the file, in the last import */
};

static uint64_t lesser(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

static struct segment_range range_of(const struct copy *copy, uint64_t from, uint64_t to)
{
	return (struct segment_range){*copy->job->uuid, from, lesser(to, copy->job->length)};
}

/* The number of leading bytes that the .sum can verify. */
static uint64_t verifiable(const struct copy *copy)
{
	return copy->sums.length <= copy->size ? copy->sums.length
					       : copy->size - copy->size % ENGINE_SUM_SIZE;
}

/* ---- Reading -------------------------------------------------------------------------------- */

/* Loads the MiB at AT, verified if the .sum can do so, with zeros for its lost bytes. */
static int load(struct copy *copy, uint64_t at)
{
	const struct segment_range range = range_of(copy, at, at + ENGINE_SUM_SIZE);
	uint8_t *chunk = copy->job->chunk;
	size_t n = 0;

	copy->loaded = NOT_LOADED;
	if (!segment_ranges_cover(&copy->lost, &range)) {
		const int r = fd_read_at(copy->fd, chunk, ENGINE_SUM_SIZE, at, &n);
		if (r < 0)
			return reterr_set(&copy->fault, r, "cannot read byte %" PRIu64 ": %s", at,
					  strerror(-r));
		if (at + n < lesser(copy->size, at + ENGINE_SUM_SIZE))
			return reterr_set(&copy->fault, -ESTALE, "it shrank while being read");
		if (at < verifiable(copy) &&
		    !checksum_file_verify(&copy->sums, (size_t)(at / ENGINE_SUM_SIZE), chunk))
			return reterr_set(&copy->fault, -EBADMSG,
					  "the %" PRIu64 " bytes from byte %" PRIu64
					  " on do not match their checksum: the copy is corrupt",
					  range.to - at, at);
	}
	segment_ranges_zero(&copy->lost, &range, chunk);
	copy->loaded = at;
	return 0;
}

static int read_copy(void *arg, void *data, size_t size, uint64_t offset)
{
	struct copy *copy = arg;

	for (size_t done = 0; done < size;) {
		const size_t skip = (size_t)((offset + done) % ENGINE_SUM_SIZE);
		const size_t n = (size_t)lesser(ENGINE_SUM_SIZE - skip, size - done);
		const uint64_t at = offset + done - skip;
		const int r = copy->loaded == at ? 0 : load(copy, at);
		if (r < 0)
			return r;
		memcpy((uint8_t *)data + done, copy->job->chunk + skip, n);
		done += n;
	}
	if (offset + size > copy->progress) {
		progress_add(offset + size - copy->progress);
		copy->progress = offset + size;
	}
	if (copy->point != POINT_VERIFYING)
		return 0;
	segment_checksum_add(&copy->checksum, data, size);
	if (!segment_checksum_differs(&copy->checksum, &copy->listed->checksum))
		return 0;
	copy->point = POINT_MISMATCH;
	return reterr_set(&copy->fault, -EBADMSG, "it does not match its checksum");
}

static int import(struct copy *copy, struct reterr *err)
{
	const struct restore_segment *job = copy->job;
	struct reterr cause = {0};

	copy->loaded = NOT_LOADED;
	copy->fault = cause;
	int r = engine_damage_lose(job->engine, &copy->lost, &cause);
	if (r == 0)
		r = engine_import_from(job->engine, job->uuid, job->length, read_copy, copy,
				       &cause);
	return r < 0 ? reterr_set(err, r, "%s",
				  store_why(copy->fault.code ? &copy->fault : &cause, r))
		     : 0;
}

/* ---- Lost ranges ---------------------------------------------------------------------------- */

/* Takes over what the point and the .sum record as lost. */
static int inherit_lost(struct copy *copy)
{
	const struct restore_segment *job = copy->job;
	struct segment_range rest = range_of(copy, 0, job->length), found;

	int r = checksum_file_list_lost(&copy->sums, job->uuid, job->length, &copy->lost);
	for (; r == 0 && segment_ranges_find(&job->dir->point.lost, &rest, &found);
	     rest.from = found.to)
		r = segment_ranges_add(&copy->lost, &found);
	return r < 0 ? r : segment_ranges_add_all(job->accepted, &copy->lost);
}

/* Logs only the first cause in a segment. */
static int give_up(struct copy *copy, uint64_t from, uint64_t to, const char *why)
{
	const struct segment_range range = range_of(copy, from, to);

	if (range.from >= range.to || segment_ranges_cover(&copy->lost, &range))
		return 0;
	if (!copy->job->damaged)
		log_warning("segment %s: %s", copy->name, why);
	copy->job->damaged = true;
	return segment_ranges_add(&copy->lost, &range);
}

static int give_up_absent(struct copy *copy)
{
	struct reterr why;

	if (copy->fd == -ENOENT)
		(void)reterr_set(&why, copy->fd, "the copy has no segment of that name");
	else if (copy->fd < 0)
		(void)reterr_set(&why, copy->fd, "cannot open it: %s", strerror(-copy->fd));
	else
		(void)reterr_set(&why, -ENODATA,
				 "the copy has %" PRIu64 " of its %" PRIu64 " bytes", copy->size,
				 copy->job->length);
	return give_up(copy, copy->size, UINT64_MAX, why.text);
}

static int survey(struct copy *copy, struct reterr *err)
{
	for (uint64_t at = 0; at < copy->job->length; at += ENGINE_SUM_SIZE) {
		int r = load(copy, at);
		if (backup_dir_is_damage(r))
			r = give_up(copy, at, at + ENGINE_SUM_SIZE, copy->fault.text);
		if (r < 0)
			return reterr_set(err, r, "%s", copy->fault.text);
	}
	if (copy->point != POINT_MISMATCH || copy->job->damaged)
		return 0;
	/* The fault lies in the bytes that the .sum cannot verify, or in the point itself. */
	return give_up(copy, verifiable(copy), UINT64_MAX,
		       "it does not match its checksum: the copy is corrupt");
}

/* ---- The length ----------------------------------------------------------------------------- */

/*
 * Bytes beyond the checksums normally stem from a later, interrupted backup, and are skipped. But a
 * listed segment whose .sum is empty or ends on a MiB boundary may have a truncated .sum.
 */
static int judge_rest(const struct copy *copy, struct reterr *err)
{
	struct restore_segment *job = copy->job;
	const uint64_t covered = copy->sums.length;

	if (!job->dir->has_list || covered % ENGINE_SUM_SIZE != 0) {
		log_warning("segment %s: skipping %" PRIu64 " bytes without checksums, left by an "
			    "interrupted backup",
			    copy->name, copy->size - covered);
		job->length = covered;
		return 0;
	}
	if (!job->accept)
		return reterr_set(err, -ENODATA,
				  "its .sum covers %" PRIu64 " of %" PRIu64
				  " bytes, and seems truncated; `protofs backup` rewrites it, and "
				  "--allow-data-loss restores the rest unverified",
				  covered, copy->size);
	log_warning("segment %s: %" PRIu64 " bytes without checksums are restored unverified",
		    copy->name, copy->size - covered);
	return 0;
}

static int skip_missing(const struct copy *copy, struct reterr *err)
{
	if (!copy->job->accept)
		return reterr_set(
			err, -ENODATA,
			"the copy has no segment of that name; --allow-data-loss skips it");
	log_warning("the copy has no segment %s", copy->name);
	return 0;
}

/* Reads the .sum, and sets the length unless the point has it. */
static int read_sums(struct copy *copy, struct reterr *err)
{
	struct restore_segment *job = copy->job;
	struct reterr cause = {0};

	const int r = backup_dir_read_checksums(job->dir, job->uuid, &copy->sums, &cause);
	if (r < 0 && r != -ENOENT && !backup_dir_is_damage(r))
		return reterr_set(err, r, "%s", store_why(&cause, r));
	if (!copy->listed)
		job->length = copy->size > copy->sums.length ? copy->size : copy->sums.length;
	if (copy->fd < 0)
		return job->length > 0 ? 0 : skip_missing(copy, err);
	if (r == 0)
		return !copy->listed && job->dir->made && copy->size > copy->sums.length
			       ? judge_rest(copy, err)
			       : 0;
	if (!job->accept)
		return reterr_set(
			err, r,
			"%s, so it cannot be verified; --allow-data-loss restores it anyway",
			cause.text);
	if (r != -ENOENT)
		log_warning("%s; the segment is restored unverified", cause.text);
	return 0;
}

/* ---- The steps ------------------------------------------------------------------------------ */

static int import_by_point(struct copy *copy, struct reterr *err)
{
	copy->point = POINT_VERIFYING;
	int r = segment_checksum_init(&copy->checksum, copy->job->length);
	if (r == 0)
		r = inherit_lost(copy);
	if (r == 0)
		r = import(copy, err);
	segment_checksum_done(&copy->checksum);
	if (copy->point == POINT_VERIFYING)
		copy->point = POINT_UNUSED;
	return r;
}

static int import_by_sums(struct copy *copy, struct reterr *err)
{
	struct restore_segment *job = copy->job;

	int r = read_sums(copy, err);
	if (r == 0)
		r = inherit_lost(copy);
	if (r == 0)
		r = give_up_absent(copy);
	if (r < 0 || job->length == 0)
		return r;
	if (copy->fault.code == 0)
		r = import(copy, err);
	if (backup_dir_is_damage(copy->fault.code)) {
		r = survey(copy, err);
		if (r == 0)
			r = import(copy, err);
	}
	const struct segment_range rest = range_of(copy, verifiable(copy), copy->size);
	if (rest.from < rest.to && !segment_ranges_cover(&copy->lost, &rest))
		job->unverified = rest.to - rest.from;
	return r;
}

int restore_segment_import(struct restore_segment *job, struct reterr *err)
{
	CLEANUP(fd_close) int fd = backup_dir_open_segment(job->dir, job->uuid, false, NULL);
	struct copy copy = {.job = job, .fd = fd, .listed = backup_dir_find(job->dir, job->uuid)};
	struct stat st = {.st_size = 0};

	if (fd < 0 && fd != -ENOENT && !backup_dir_is_damage(fd))
		return reterr_set(err, fd, "%s", strerror(-fd));
	if (fd >= 0 && fstat(fd, &st) < 0)
		return reterr_set(err, -errno, "%s", strerror(errno));
	(void)uuid_format(job->uuid, copy.name);
	copy.size = (uint64_t)st.st_size;
	job->length = copy.listed ? copy.listed->length : 0;
	const bool by_point = job->length > 0 && copy.listed->has_checksum &&
			      copy.size >= job->length;
	int r = by_point ? import_by_point(&copy, err) : 0;
	if (!by_point || backup_dir_is_damage(copy.fault.code))
		r = import_by_sums(&copy, err);
	checksum_file_done(&copy.sums);
	segment_ranges_done(&copy.lost);
	return r;
}
