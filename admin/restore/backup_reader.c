/*
 * A segment's file has up to two independent witnesses: a checksum for each MiB in its .sum, and the
 * hash of those checksums in the recovery point. In a plain copy, the .sum may be older or newer than
 * the file.
 *
 * 1. The .sum verifies each MiB as it is read. An intact copy is therefore read once.
 * 2. If the .sum fails, the checksums are computed from the file. If they match the point, they
 *    replace the .sum, whose damage then costs nothing.
 * 3. Otherwise a MiB that contradicts a witness is lost, and one without any witness is unverified.
 *
 * Files and metadata are scattered over segments, so the MiBs that were used last are cached.
 */
#include "admin/restore/backup_reader.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/compare.h"
#include "base/fd.h"
#include "base/hash_table.h"
#include "process/log.h"

constexpr int CHUNK_SIZE = ENGINE_SUM_SIZE;
constexpr int CHUNKS_MAX = 64;
constexpr int COPIES_SIZE_MAX = 64 << 20; /* of the memory for examined segments */

enum point_check {
	POINT_UNUSABLE, /* it has no checksum, or the file is too short for it */
	POINT_UNTRIED,
	POINT_AGREES,  /* with SUMS */
	POINT_DIFFERS, /* from the file */
};

/* The copy of one segment. */
struct copy {
	struct hash_link link;
	struct uuid uuid;
	char name[UUID_TEXT_LENGTH + 1];
	const struct point_segment *listed; /* in the point, or nullptr */
	uint64_t length;                    /* of the segment */
	uint64_t size;                      /* of the file */
	int open_error;                     /* the file is missing or unreadable */
	uint64_t corrupt_to;                /* the end of the MiB that failed last */
	enum point_check point;
	struct checksum_file sums;
};

struct chunk {
	const struct copy *copy; /* nullptr: unused */
	uint64_t offset, used;
	uint8_t *data;
};

struct backup_reader {
	const struct backup_dir *dir;
	struct restore_from *from;
	struct hash_table copies;
	size_t copies_size;
	const struct copy *opened; /* FD is its file */
	int fd;
	struct chunk chunks[CHUNKS_MAX];
	uint64_t uses;
};

/* The number of leading bytes that SUMS can verify. */
static uint64_t verifiable(const struct copy *copy)
{
	return copy->sums.length <= copy->size ? copy->sums.length
					       : copy->size - copy->size % CHUNK_SIZE;
}

static int lose(struct backup_reader *reader, const struct copy *copy, uint64_t from, uint64_t to,
		const char *why)
{
	const struct segment_range range = {copy->uuid, from, min_u64(to, copy->length)};

	return restore_from_lose(reader->from, &range, why);
}

/* ---- The file -------------------------------------------------------------------------------- */

/* Returns a descriptor, which is valid until the next call. */
static int file_of(struct backup_reader *reader, const struct copy *copy)
{
	if (reader->opened != copy || reader->fd < 0) {
		fd_close(&reader->fd);
		reader->fd = backup_dir_open_segment(reader->dir, &copy->uuid, false, nullptr);
		reader->opened = copy;
	}
	return reader->fd;
}

/* Reads the MiB at AT, as far as the file has it. -ESTALE the file has changed. */
static int read_file(struct backup_reader *reader, const struct copy *copy, uint64_t at,
		     uint8_t *data, struct reterr *err)
{
	const size_t size = (size_t)min_u64(CHUNK_SIZE, copy->size - at);
	const int fd = file_of(reader, copy);
	size_t got = 0;

	const int r = fd < 0 ? fd : fd_read_at(fd, data, size, at, &got);
	if (r < 0 && r != -ENOENT)
		return reterr_set(err, r, "cannot read byte %" PRIu64 ": %s", at, strerror(-r));
	return got < size ? reterr_set(err, -ESTALE, "it shrank or vanished while being read") : 0;
}

/* ---- The point's checksum -------------------------------------------------------------------- */

/* Returns 1, 0 or -ENOMEM. */
static int matches_point(const struct copy *copy, const struct checksum_file *sums)
{
	struct hash total;

	const int r = checksum_file_total(sums, &total);
	return r < 0 ? r
		     : sums->length == copy->listed->length &&
			       hash_equal(&total, &copy->listed->checksum);
}

/* The point's checksum takes the ranges that it records as lost for zeros. */
static int copy_lost(const struct point_file *point, const struct uuid *segment,
		     struct checksum_file *sums)
{
	struct segment_range rest = {*segment, 0, sums->length}, lost;
	int r = 0;

	for (; r == 0 && segment_ranges_find(&point->lost, &rest, &lost); rest.from = lost.to)
		r = segment_ranges_add(&sums->lost,
				       &(struct segment_range){.from = lost.from, .to = lost.to});
	return r;
}

/*
 * Takes the first KEPT checksums from the .sum, and computes the others from the file. If they match
 * the point, makes them those of COPY and returns 1.
 */
static int compute_sums(struct backup_reader *reader, struct copy *copy, size_t kept,
			struct reterr *err)
{
	struct checksum_file sums = {.length = copy->listed->length};
	uint8_t *data = malloc(CHUNK_SIZE);
	struct reterr why = {};

	sums.sums = calloc(sums.length / CHUNK_SIZE + 1, sizeof(*sums.sums));
	int r = data && sums.sums ? copy_lost(&reader->dir->point, &copy->uuid, &sums) : -ENOMEM;
	for (; r == 0 && sums.count < kept; sums.count++)
		sums.sums[sums.count] = copy->sums.sums[sums.count];
	for (uint64_t at = (uint64_t)kept * CHUNK_SIZE; r == 0 && at < sums.length;
	     at += CHUNK_SIZE) {
		const size_t size = (size_t)min_u64(CHUNK_SIZE, sums.length - at);
		r = read_file(reader, copy, at, data, &why);
		if (r < 0)
			break;
		segment_ranges_zero(&sums.lost,
				    &(struct segment_range){.from = at, .to = at + size}, data);
		sums.sums[sums.count++] = (struct engine_sum){at, size, hash_of(data, size)};
	}
	free(data);
	if (r == 0)
		r = matches_point(copy, &sums);
	if (r > 0) {
		checksum_file_done(&copy->sums);
		copy->sums = sums;
		return 1;
	}
	checksum_file_done(&sums);
	if (r == 0 || backup_dir_is_damage(r))
		return 0;
	return reterr_set(err, r, "%s", why.code ? why.text : strerror(-r));
}

/* Compares the file with the point. A .sum that is only older or newer saves most of the reads. */
static int try_point(struct backup_reader *reader, struct copy *copy, struct reterr *err)
{
	const size_t shared =
		(size_t)(min_u64(copy->sums.length, copy->listed->length) / CHUNK_SIZE);

	int r = compute_sums(reader, copy, shared, err);
	if (r == 0 && shared > 0)
		r = compute_sums(reader, copy, 0, err);
	if (r < 0)
		return r;
	copy->point = r > 0 ? POINT_AGREES : POINT_DIFFERS;
	return 0;
}

/* Sets FAULT if the point shows that the .sum is damaged. */
static int compare_witnesses(struct backup_reader *reader, struct copy *copy, struct reterr *fault,
			     struct reterr *err)
{
	const uint64_t covered = copy->sums.length, length = copy->listed->length;

	const int r = matches_point(copy, &copy->sums);
	copy->point = r > 0 ? POINT_AGREES : POINT_UNTRIED;
	if (r != 0)
		return r < 0 ? r : 0;
	if (copy->sums.lost.count > 0) /* the file may be older than that loss */
		return try_point(reader, copy, err);
	/* A repair has a use for the further checksums. */
	if (reader->from->options.for_repair && covered > length && verifiable(copy) >= length)
		return 0;
	if (!fault->code && (covered == length || (covered < length && reader->dir->made)))
		(void)reterr_set(fault, -EBADMSG, "%s.sum does not match the recovery point",
				 copy->name);
	return try_point(reader, copy, err);
}

/* ---- Examining a segment --------------------------------------------------------------------- */

/*
 * Finds the length of a segment that no point lists. In a backup, bytes beyond the checksums stem from
 * a later, interrupted run. But a .sum that is empty or ends on a MiB boundary may be truncated.
 */
static void measure(const struct backup_dir *dir, struct copy *copy, struct reterr *fault)
{
	const uint64_t covered = copy->sums.length;

	copy->length = copy->size > covered ? copy->size : covered;
	if (fault->code || !dir->made || copy->size <= covered)
		return;
	if (dir->has_list && covered % CHUNK_SIZE == 0) {
		(void)reterr_set(fault, -ENODATA,
				 "%s.sum covers %" PRIu64 " of %" PRIu64
				 " bytes, and seems truncated",
				 copy->name, covered, copy->size);
		return;
	}
	log_warning("segment %s: skipping %" PRIu64
		    " bytes without checksums, left by an interrupted backup",
		    copy->name, copy->size - covered);
	copy->length = covered;
}

static int lose_absent(struct backup_reader *reader, const struct copy *copy)
{
	struct reterr why;

	if (copy->open_error == -ENOENT)
		(void)reterr_set(&why, -ENOENT, "the copy has no segment of that name");
	else if (copy->open_error)
		(void)reterr_set(&why, -EIO, "cannot open it: %s", strerror(-copy->open_error));
	else
		(void)reterr_set(&why, -ENODATA,
				 "the copy has %" PRIu64 " of its %" PRIu64 " bytes", copy->size,
				 copy->length);
	/* No range can record the loss of a segment of unknown length. */
	if (copy->open_error && copy->length == 0)
		restore_from_flaw(reader->from, RESTORE_FLAW_LOSS, "segment %s: %s", copy->name,
				  why.text);
	return lose(reader, copy, copy->size, UINT64_MAX, why.text);
}

/*
 * The lost ranges in a .sum are those of the original. But a backup's point has them too, so any others
 * there are bytes that a failed backup could not read.
 */
static int lose_holes(struct backup_reader *reader, const struct copy *copy)
{
	CLEANUP(segment_ranges_done) struct segment_ranges holes = {};
	const bool may_be_new = reader->dir->unfinished || (reader->dir->made && copy->listed);

	int r = checksum_file_list_lost(&copy->sums, &copy->uuid, copy->length, &holes);
	for (size_t i = 0; r == 0 && i < holes.count; i++)
		r = restore_from_lose(reader->from, &holes.items[i],
				      may_be_new ? "a failed backup has left a hole in it"
						 : nullptr);
	return r < 0 || may_be_new ? r : segment_ranges_add_all(&reader->from->accepted, &holes);
}

/*
 * A longer .sum vouches for the bytes, but not for the point's length. In a plain copy, a file and its
 * .sum may also be left from an older segment with the same UUID.
 */
static bool contradicts_point(const struct backup_dir *dir, const struct copy *copy)
{
	if (copy->point != POINT_DIFFERS || copy->sums.lost.count > 0)
		return false;
	return dir->made ? copy->sums.length > copy->length : copy->sums.length >= copy->length;
}

/* Records what is known before any MiB is read. */
static int record_damage(struct backup_reader *reader, const struct copy *copy,
			 const struct reterr *fault)
{
	struct restore_from *from = reader->from;

	const int r = lose_holes(reader, copy);
	/* A repair also asks for the segments that are newer than the backup. */
	if (r < 0 || (from->options.for_repair && !copy->listed))
		return r;
	if (fault->code && copy->point != POINT_UNUSABLE)
		restore_from_flaw(from, RESTORE_FLAW_HARMLESS, "%s", fault->text);
	else if (fault->code && !copy->open_error)
		restore_from_flaw(from, RESTORE_FLAW_LOSS, "%s, so the segment cannot be verified",
				  fault->text);
	if (contradicts_point(reader->dir, copy))
		restore_from_flaw(from, RESTORE_FLAW_LOSS,
				  "segment %s: it does not match the recovery point", copy->name);
	if (copy->point == POINT_DIFFERS)
		return lose(reader, copy, verifiable(copy), UINT64_MAX,
			    "it does not match its checksum: the copy is corrupt");
	return lose_absent(reader, copy);
}

static bool is_failure(int r)
{
	return r < 0 && r != -ENOENT && !backup_dir_is_damage(r);
}

static int examine(struct backup_reader *reader, struct copy *copy, struct reterr *err)
{
	struct stat st = {.st_size = 0};
	struct reterr fault = {};

	const int fd = file_of(reader, copy);
	if (is_failure(fd))
		return reterr_set(err, fd, "%s: %s", copy->name, strerror(-fd));
	if (fd >= 0 && fstat(fd, &st) < 0)
		return reterr_set(err, -errno, "%s: %s", copy->name, strerror(errno));
	copy->open_error = fd < 0 ? fd : 0;
	copy->size = (uint64_t)st.st_size;
	int r = backup_dir_read_checksums(reader->dir, &copy->uuid, &copy->sums, &fault);
	if (is_failure(r))
		return reterr_set(err, r, "%s", fault.text);
	copy->listed = backup_dir_find(reader->dir, &copy->uuid);
	if (copy->listed)
		copy->length = copy->listed->length;
	else
		measure(reader->dir, copy, &fault);
	r = copy->listed && copy->listed->has_checksum && copy->size >= copy->length
		    ? compare_witnesses(reader, copy, &fault, err)
		    : 0;
	if (reader->from->options.for_repair && copy->length < verifiable(copy))
		copy->length = verifiable(copy);
	return r < 0 ? r : record_damage(reader, copy, &fault);
}

static void forget_copies(struct backup_reader *reader)
{
	for (struct hash_link *link = hash_table_next(&reader->copies, nullptr), *next; link;
	     link = next) {
		struct copy *copy = HASH_ENTRY(link, struct copy, link);
		next = hash_table_next(&reader->copies, link);
		checksum_file_done(&copy->sums);
		free(copy);
	}
	hash_table_done(&reader->copies);
	reader->copies = (struct hash_table){};
	reader->copies_size = 0;
	reader->opened = nullptr;
	for (size_t i = 0; i < CHUNKS_MAX; i++)
		reader->chunks[i].copy = nullptr;
}

/* RET is valid until the next call. */
static int find_copy(struct backup_reader *reader, const struct uuid *segment, struct copy **ret,
		     struct reterr *err)
{
	*ret = HASH_ENTRY(hash_table_find(&reader->copies, segment, sizeof(*segment)), struct copy,
			  link);
	if (*ret)
		return 0;
	if (reader->copies_size > COPIES_SIZE_MAX)
		forget_copies(reader);
	struct copy *copy = calloc(1, sizeof(*copy));
	if (!copy)
		return -ENOMEM;
	copy->uuid = *segment;
	(void)uuid_format(segment, copy->name);
	const int r = examine(reader, copy, err);
	if (r < 0) {
		reader->opened = nullptr;
		checksum_file_done(&copy->sums);
		free(copy);
		return r;
	}
	hash_table_insert(&reader->copies, &copy->link, &copy->uuid, sizeof(copy->uuid));
	reader->copies_size += sizeof(*copy) + copy->sums.count * sizeof(*copy->sums.sums);
	*ret = copy;
	return 0;
}

/* ---- Reading --------------------------------------------------------------------------------- */

static int read_verified(struct backup_reader *reader, const struct copy *copy, uint64_t at,
			 uint8_t *data, struct reterr *err)
{
	const int r = read_file(reader, copy, at, data, err);
	if (r < 0 || at >= verifiable(copy) ||
	    checksum_file_verify(&copy->sums, (size_t)(at / CHUNK_SIZE), data))
		return r;
	return reterr_set(err, -EBADMSG,
			  "the %" PRIu64 " bytes from byte %" PRIu64
			  " on do not match their checksum: the copy is corrupt",
			  min_u64(CHUNK_SIZE, copy->length - at), at);
}

/* Reads the MiB at AT, or records it as lost. */
static int load(struct backup_reader *reader, struct copy *copy, uint64_t at, uint8_t *data,
		struct reterr *err)
{
	struct reterr why = {};

	int r = read_verified(reader, copy, at, data, &why);
	if (r == -EBADMSG && copy->point == POINT_UNTRIED && at < copy->listed->length) {
		r = try_point(reader, copy, &why);
		if (r == 0)
			r = read_verified(reader, copy, at, data, &why);
		if (r == 0)
			restore_from_flaw(reader->from, RESTORE_FLAW_HARMLESS,
					  "%s.sum does not match its segment", copy->name);
	}
	if (!backup_dir_is_damage(r))
		return r < 0 ? reterr_set(err, r, "%s", why.text) : 0;
	/* A run of bad MiBs gets one message. */
	const bool continues = at > 0 && at == copy->corrupt_to;
	copy->corrupt_to = at + CHUNK_SIZE;
	return lose(reader, copy, at, at + CHUNK_SIZE, continues ? nullptr : why.text);
}

static bool holds(const struct chunk *chunk, const struct copy *copy, uint64_t at)
{
	return chunk->copy == copy && chunk->offset == at;
}

/* The chunk with that MiB, or else the least recently used one. */
static struct chunk *chunk_for(struct backup_reader *reader, const struct copy *copy, uint64_t at)
{
	struct chunk *best = reader->chunks;

	for (size_t i = 1; i < CHUNKS_MAX && !holds(best, copy, at); i++)
		if (holds(&reader->chunks[i], copy, at) || reader->chunks[i].used < best->used)
			best = &reader->chunks[i];
	best->used = ++reader->uses;
	return best;
}

/* PIECE lies within one MiB. A whole MiB bypasses the cache. */
static int read_piece(struct backup_reader *reader, struct copy *copy,
		      const struct segment_range *piece, uint8_t *data, struct reterr *err)
{
	const uint64_t at = piece->from - piece->from % CHUNK_SIZE;

	if (segment_ranges_cover(&reader->from->lost, piece))
		return 0;
	if (piece->to - piece->from == CHUNK_SIZE)
		return load(reader, copy, at, data, err);
	struct chunk *chunk = chunk_for(reader, copy, at);
	if (!chunk->data)
		chunk->data = calloc(1, CHUNK_SIZE);
	if (!chunk->data)
		return -ENOMEM;
	const int r = holds(chunk, copy, at) ? 0 : load(reader, copy, at, chunk->data, err);
	chunk->copy = r == 0 ? copy : nullptr;
	chunk->offset = at;
	if (r == 0)
		memcpy(data, chunk->data + (piece->from - at), (size_t)(piece->to - piece->from));
	return r;
}

int backup_reader_read(struct backup_reader *reader, const struct segment_range *range, void *data,
		       struct reterr *err)
{
	struct copy *copy;

	int r = find_copy(reader, &range->segment, &copy, err);
	if (r == 0 && range->to > copy->length)
		return reterr_set(err, -ESTALE, "it shrank while being read");
	for (struct segment_range piece = *range; r == 0 && piece.from < range->to;
	     piece.from = piece.to) {
		piece.to = min_u64(range->to, piece.from - piece.from % CHUNK_SIZE + CHUNK_SIZE);
		r = read_piece(reader, copy, &piece, (uint8_t *)data + (piece.from - range->from),
			       err);
	}
	return r;
}

int backup_reader_read_raw(struct backup_reader *reader, const struct segment_range *range,
			   void *data, size_t *ret, struct reterr *err)
{
	struct copy *copy;

	int r = find_copy(reader, &range->segment, &copy, err);
	if (r < 0)
		return r;
	struct segment_range lost;
	if (!segment_ranges_find(&reader->from->accepted, range, &lost))
		lost.from = range->to;
	else if (lost.from == range->from)
		return reterr_set(err, -EBADMSG, "these bytes were lost before the backup");
	const int fd = file_of(reader, copy);
	r = fd < 0 ? fd : fd_read_at(fd, data, (size_t)(lost.from - range->from), range->from, ret);
	return r < 0 ? reterr_set(err, r, "the backup: %s", strerror(-r)) : 0;
}

int backup_reader_coverage(struct backup_reader *reader, const struct uuid *segment,
			   struct restore_coverage *ret, struct reterr *err)
{
	struct copy *copy;

	const int r = find_copy(reader, segment, &copy, err);
	if (r == 0)
		*ret = (struct restore_coverage){.recorded = copy->open_error ? 0
									      : copy->sums.length,
						 .verified = verifiable(copy)};
	return r;
}

/* ---- The whole ------------------------------------------------------------------------------- */

struct listing {
	struct backup_reader *reader;
	restore_segment_fn *fn;
	void *arg;
	struct reterr *err;
};

static int pass_measured(void *arg, const struct uuid *segment, uint64_t)
{
	const struct listing *listing = arg;
	struct copy *copy;

	const int r = find_copy(listing->reader, segment, &copy, listing->err);
	return r < 0 ? r : listing->fn(listing->arg, segment, copy->length);
}

int backup_reader_list(struct backup_reader *reader, restore_segment_fn *fn, void *arg,
		       struct reterr *err)
{
	struct listing listing = {reader, fn, arg, err};
	const struct backup_dir *dir = reader->dir;
	int r = 0;

	if (dir->point.time_ns == 0) {
		r = backup_dir_list(dir, pass_measured, &listing, err);
		return r < 0 ? r : backup_dir_list_missing(dir, pass_measured, &listing, err);
	}
	for (size_t i = 0; r == 0 && i < dir->point.count; i++)
		r = fn(arg, &dir->point.segments[i].uuid, dir->point.segments[i].length);
	return r;
}

int backup_reader_new(const struct backup_dir *dir, struct restore_from *from,
		      struct backup_reader **ret, struct reterr *err)
{
	struct backup_reader *reader = calloc(1, sizeof(*reader));

	if (!reader || segment_ranges_add_all(&from->accepted, &dir->point.lost) < 0 ||
	    segment_ranges_add_all(&from->lost, &dir->point.lost) < 0) {
		free(reader);
		return reterr_set(err, -ENOMEM, "out of memory");
	}
	reader->dir = dir;
	reader->from = from;
	reader->fd = -1;
	*ret = reader;
	return 0;
}

void backup_reader_free(struct backup_reader *reader)
{
	if (!reader)
		return;
	forget_copies(reader);
	fd_close(&reader->fd);
	for (size_t i = 0; i < CHUNKS_MAX; i++)
		free(reader->chunks[i].data);
	free(reader);
}
