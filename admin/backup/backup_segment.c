/*
 * Extends the copy of a segment, and then replaces its .sum. Invariants:
 *
 * 1. A byte that the old .sum verifies is overwritten only with the same value.
 * 2. Nothing is written to a range that the store has lost. If the copy has those bytes from an
 *    earlier backup, its .sum keeps verifying them, and so differs from the store's.
 * 3. Otherwise the range is a hole in the file, which the .sum records before the hole exists.
 * 4. Bytes that the store cannot read now become such a hole too, so that the bytes after them are
 *    saved. The update fails all the same, and a later one fills the hole.
 */
#include "admin/backup/backup_segment.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "process/log.h"
#include "process/progress.h"
#include "store/store.h"

constexpr int SURVEY_PIECE_SIZE = 4096;
constexpr int SURVEY_WAIT_MS_MAX = 5000; /* in all reads of a segment that fail */

struct update {
	struct backup_segment *job;
	bool salvages; /* the job's source counts unreadable bytes as lost */
	int fd;
	uint64_t size;            /* of the file at the start */
	struct checksum_file new; /* of the copy at the end */
};

static int mismatch(const struct backup_segment *job, uint64_t offset, const char *what,
		    struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	return reterr_set(err, -EBADMSG, "segment %s, byte %" PRIu64 ": %s",
			  uuid_format(job->uuid, uuid), offset, what);
}

static int diverged(struct backup_segment *job)
{
	job->diverged = true;
	return -ESTALE;
}

static int write_failed(const struct backup_segment *job, int r, struct reterr *err)
{
	return reterr_set(err, r, "cannot write to '%.200s': %s", job->dir->path, strerror(-r));
}

/* Splits off the start of REST that is either all in SET or all outside. Returns whether it is in. */
static bool take_piece(const struct segment_ranges *set, struct segment_range *rest,
		       struct segment_range *ret)
{
	struct segment_range found;
	const bool any = segment_ranges_find(set, rest, &found);
	const bool inside = any && found.from == rest->from;

	*ret = *rest;
	if (any)
		ret->to = inside ? found.to : found.from;
	rest->from = ret->to;
	return inside;
}

/* Reads PIECE of a line into its place in the first chunk. */
static int read_piece(const struct backup_segment *job, const struct segment_range *piece,
		      struct reterr *err)
{
	const size_t size = (size_t)(piece->to - piece->from);
	size_t n = 0;

	const int r = job->target->ops->read(job->target, job->uuid,
					     job->chunks + piece->from % ENGINE_SUM_SIZE, size,
					     piece->from, false, &n, err);
	return r == 0 && n < size ? mismatch(job, piece->from + n,
					     "the segment ends too early; see `protofs scrub`", err)
				  : r;
}

/* Reads and verifies LINE of the store, into the first chunk. */
static int read_source(struct backup_segment *job, size_t line, struct reterr *err)
{
	struct segment_range rest = checksum_file_range(job->source, line), piece;
	int r = 0;

	while (r == 0 && rest.from < rest.to)
		if (!take_piece(&job->source->lost, &rest, &piece))
			r = read_piece(job, &piece, err);
	if (r == 0 && !checksum_file_verify(job->source, line, job->chunks))
		r = mismatch(job, job->source->sums[line].offset,
			     "these bytes do not match their checksum; see `protofs scrub`", err);
	job->unreadable = r < 0;
	job->line = line;
	return r;
}

static int duplicate(const struct checksum_file *file, struct checksum_file *ret)
{
	ret->sums = calloc(file->count + 1, sizeof(*ret->sums));
	if (!ret->sums)
		return -ENOMEM;
	memcpy(ret->sums, file->sums, file->count * sizeof(*ret->sums));
	ret->count = file->count;
	ret->length = file->length;
	return segment_ranges_add_all(&ret->lost, &file->lost);
}

/* ---- Planning ------------------------------------------------------------------------------- */

/* Whether A and B have lost the same bytes of RANGE. */
static bool lose_alike(const struct checksum_file *a, const struct checksum_file *b,
		       struct segment_range range)
{
	while (range.from < range.to) {
		struct segment_range other = range, piece;
		const bool in_a = take_piece(&a->lost, &range, &piece);
		if (in_a != take_piece(&b->lost, &other, &piece) || range.from != other.from)
			return false;
	}
	return true;
}

static bool is_unchanged(const struct checksum_file *old, const struct checksum_file *new,
			 size_t line)
{
	const struct engine_sum *a = &old->sums[line], *b = &new->sums[line];

	return a->length == b->length && hash_equal(&a->hash, &b->hash) &&
	       lose_alike(old, new, checksum_file_range(old, line));
}

/* Makes the new LINE describe every byte that the store or the copy has. */
static int merge_line(struct update *update, size_t line, struct reterr *err)
{
	struct backup_segment *job = update->job;
	struct engine_sum *sum = &update->new.sums[line];
	struct segment_range rest = checksum_file_range(job->old, line), piece;
	uint8_t *merged = job->chunks, *kept = job->chunks + ENGINE_SUM_SIZE;

	int r = backup_dir_read_line(update->fd, job->old, line, kept);
	if ((r == -EBADMSG || r == -ENODATA) && !update->salvages)
		return 0;
	/* The error may pass, and these bytes have no other copy. */
	if (r < 0)
		return reterr_set(
			err, r,
			"cannot read '%.200s': %s; try again, or back up to another directory",
			job->dir->path, strerror(-r));
	r = read_source(job, line, err);
	while (r == 0 && rest.from < rest.to) {
		if (take_piece(&job->old->lost, &rest, &piece))
			continue;
		const size_t at = (size_t)(piece.from - sum->offset);
		memcpy(merged + at, kept + at, (size_t)(piece.to - piece.from));
		r = segment_ranges_remove(&update->new.lost, &piece);
	}
	if (r < 0)
		return r;
	sum->hash = hash_of(merged, (size_t)sum->length);
	return checksum_file_verify(job->source, line, merged) ? 0 : diverged(job);
}

/* Computes the new checksums, and checks that the copy is a prefix of the segment. */
static int plan(struct update *update, struct reterr *err)
{
	const struct checksum_file *old = update->job->old, *source = update->job->source;

	if (old->length > source->length)
		return diverged(update->job);
	int r = duplicate(source, &update->new);
	for (size_t i = 0; r == 0 && i < old->count; i++) {
		if (!lose_alike(old, source, checksum_file_range(old, i)))
			r = merge_line(update, i, err);
		else if (old->sums[i].length == source->sums[i].length &&
			 !is_unchanged(old, source, i))
			r = diverged(update->job);
	}
	return r;
}

/* ---- Copying -------------------------------------------------------------------------------- */

/* Reads the copy back from its disk. Advances AT to END, or to the first line that fails. */
static int verify_lines(const struct update *update, size_t *at, size_t end, struct reterr *err)
{
	const struct backup_segment *job = update->job;

	(void)posix_fadvise(update->fd, 0, 0, POSIX_FADV_DONTNEED);
	for (; *at < end; ++*at) {
		const int r = backup_dir_read_line(update->fd, &update->new, *at, job->chunks);
		if (r == -EBADMSG || r == -ENODATA)
			return mismatch(job, update->new.sums[*at].offset,
					"the copy differs from the data that was written", err);
		if (r < 0)
			return reterr_set(err, r, "cannot read '%.200s' back: %s", job->dir->path,
					  strerror(-r));
	}
	return 0;
}

/* The number of leading lines that need not be copied. */
static size_t count_present(const struct update *update)
{
	const struct checksum_file *old = update->job->old;
	struct reterr cause = {};
	size_t count = 0, intact = 0;

	while (count < old->count && is_unchanged(old, &update->new, count) &&
	       checksum_file_range(old, count).to <= update->size)
		count++;
	if (!update->job->verify)
		return count;
	if (verify_lines(update, &intact, count, &cause) < 0)
		log_warning("%s; copying it again", cause.text);
	return intact;
}

/* Invariant 3. Below the old length, a new hole fails its old checksum. */
static int record_holes(const struct update *update, struct reterr *err)
{
	const struct backup_segment *job = update->job;
	struct segment_range rest = {.from = job->old->length, .to = update->new.length}, piece;
	struct checksum_file interim = {.sums = job->old->sums, .count = job->old->count};

	if (!segment_ranges_find(&update->new.lost, &rest, nullptr))
		return 0;
	int r = segment_ranges_add_all(&interim.lost, &job->old->lost);
	while (r == 0 && rest.from < rest.to)
		if (take_piece(&update->new.lost, &rest, &piece))
			r = segment_ranges_add(&interim.lost, &piece);
	if (r == 0)
		r = backup_dir_write_checksums(job->dir, job->uuid, &interim, err);
	segment_ranges_done(&interim.lost);
	return r;
}

/* Invariant 1 for a LINE that has grown, which plan() cannot compare. The first chunk holds it. */
static bool changes_old_bytes(const struct backup_segment *job, size_t line)
{
	const struct checksum_file *old = job->old;

	return line < old->count && lose_alike(old, job->source, checksum_file_range(old, line)) &&
	       !checksum_file_verify(old, line, job->chunks);
}

static int copy_line(const struct update *update, size_t line, struct reterr *err)
{
	struct backup_segment *job = update->job;
	const struct engine_sum *sum = &job->source->sums[line];
	struct segment_range rest = checksum_file_range(job->source, line), piece;

	int r = read_source(job, line, err);
	if (r == 0 && changes_old_bytes(job, line))
		return diverged(job);
	while (r == 0 && rest.from < rest.to) {
		if (take_piece(&job->source->lost, &rest, &piece))
			continue;
		const size_t size = (size_t)(piece.to - piece.from);
		r = lseek(update->fd, (off_t)piece.from, SEEK_SET) < 0
			    ? -errno
			    : fd_write(update->fd, job->chunks + (piece.from - sum->offset), size);
		if (r < 0)
			return write_failed(job, r, err);
		job->copied += size;
	}
	progress_add(sum->length);
	return r;
}

static int copy_lines(const struct update *update, struct reterr *err)
{
	const struct backup_segment *job = update->job;
	const struct checksum_file *new = &update->new;
	size_t first = count_present(update);

	progress_add(first < new->count ? new->sums[first].offset : new->length);
	if (first == new->count && update->size == new->length)
		return 0;
	int r = record_holes(update, err);
	for (size_t i = first; r == 0 && i < new->count; i++)
		r = copy_line(update, i, err);
	if (r < 0)
		return r;
	if ((update->size > new->length || new->lost.count > 0) &&
	    ftruncate(update->fd, (off_t)(new->length)) < 0)
		return write_failed(job, -errno, err);
	if (fsync(update->fd) < 0)
		return reterr_set(err, -errno, "cannot make '%.200s' durable: %s", job->dir->path,
				  strerror(errno));
	r = verify_lines(update, &first, new->count, err);
	return r < 0 ? r : backup_dir_write_checksums(job->dir, job->uuid, new, err);
}

static int update_copy(struct backup_segment *job, bool salvages, struct reterr *err)
{
	CLEANUP(fd_close) int fd = backup_dir_open_segment(job->dir, job->uuid, true, err);
	struct stat st;

	if (fd < 0)
		return fd;
	if (fstat(fd, &st) < 0)
		return write_failed(job, -errno, err);
	struct update update = {
		.job = job, .salvages = salvages, .fd = fd, .size = (uint64_t)st.st_size};
	int r = plan(&update, err);
	if (r == 0)
		r = copy_lines(&update, err);
	checksum_file_done(&update.new);
	return r;
}

/* ---- A segment with unreadable bytes -------------------------------------------------------- */

struct survey {
	struct backup_segment job;
	struct checksum_file readable; /* the store's, with the unreadable bytes as lost */
	uint64_t waited_ms;
};

/* An unreachable bucket makes each read of evicted bytes wait for a timeout. */
static bool try_read(struct survey *survey, const struct segment_range *piece)
{
	const uint64_t began_ms = clock_now_ms();
	struct reterr ignored = {};

	if (survey->waited_ms < SURVEY_WAIT_MS_MAX &&
	    read_piece(&survey->job, piece, &ignored) == 0)
		return true;
	survey->waited_ms += clock_now_ms() - began_ms;
	return false;
}

/* Reads HOLE from both ends, and returns what is left of it. */
static struct segment_range find_hole(struct survey *survey, struct segment_range hole)
{
	while (hole.from < hole.to) {
		const uint64_t from = (hole.to - 1) / SURVEY_PIECE_SIZE * SURVEY_PIECE_SIZE;
		if (!try_read(survey, &(struct segment_range){.from = from, .to = hole.to}))
			break;
		hole.to = from;
	}
	while (hole.to - hole.from > SURVEY_PIECE_SIZE &&
	       try_read(survey, &(struct segment_range){.from = hole.from,
							.to = hole.from + SURVEY_PIECE_SIZE}))
		hole.from += SURVEY_PIECE_SIZE;
	return hole;
}

/* The store verifies each read, so the rest of a line with a hole may get a new checksum. */
static int survey_line(struct survey *survey, size_t line)
{
	const struct segment_range range = checksum_file_range(&survey->readable, line);
	const struct segment_range hole = find_hole(survey, range);

	if (hole.from == hole.to)
		return 0;
	const int r = segment_ranges_add(&survey->readable.lost, &hole);
	segment_ranges_zero(&survey->readable.lost, &range, survey->job.chunks);
	survey->readable.sums[line].hash =
		hash_of(survey->job.chunks, (size_t)(range.to - range.from));
	return r;
}

/* Invariant 4. The survey runs backwards, because the oldest parts are evicted first. */
static void salvage(struct backup_segment *job)
{
	struct survey survey = {.job = *job};
	struct reterr why = {};

	survey.job.source = &survey.readable;
	int r = duplicate(job->source, &survey.readable);
	for (size_t line = job->source->count; r == 0 && line-- > job->line;)
		r = survey_line(&survey, line);
	const struct segment_range added = {.from = job->old->length, .to = job->source->length};
	if (r == 0 && !segment_ranges_cover(&survey.readable.lost, &added))
		r = update_copy(&survey.job, true, &why);
	if (r < 0)
		log_warning("cannot copy the readable bytes of a segment: %s", store_why(&why, r));
	job->copied = survey.job.copied;
	checksum_file_done(&survey.readable);
}

int backup_segment_update(struct backup_segment *job, struct reterr *err)
{
	const int r = update_copy(job, false, err);

	if (job->unreadable && r != -ENOENT && job->old->length < job->source->length)
		salvage(job);
	return r;
}
