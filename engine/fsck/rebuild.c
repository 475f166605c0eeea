/*
 * Makes new open parts, which recovery seals: for bytes that no part holds, and in place of an open
 * part with corrupt commits. Bytes come from the old part, else from a copy, else they are lost.
 *
 * A part is written in staging/ and renamed. Its lost ranges are saved before that, and the corrupt
 * bytes that it replaces are in lost+found/.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/compare.h"
#include "engine/fsck/fsck.h"
#include "engine/part/scan.h"

struct new_part {
	struct fsck *f;
	struct fsck_segment *segment;
	struct disk_file *file;
	uint64_t start, end; /* in the segment */
};

static int new_part_open(struct fsck *f, struct fsck_segment *segment, uint64_t start,
			 struct new_part *part)
{
	*part = (struct new_part){.f = f, .segment = segment, .start = start, .end = start};
	return disk_open(f->disk, FSCK_NEW_PART_PATH, DISK_WRITE | DISK_CREATE | DISK_REPLACE,
			 &part->file);
}

static void new_part_close(struct new_part *part)
{
	disk_close(part->file);
	if (part->file)
		(void)disk_unlink(part->f->disk, FSCK_NEW_PART_PATH); /* unless it was renamed */
}

static int new_part_append(void *arg, const void *data, size_t size)
{
	struct new_part *part = arg;

	int r = disk_write(part->file, data, size, part->end - part->start);
	if (r == 0)
		part->end += size;
	return r;
}

/* Appends a lost range, which is a hole in the file. */
static int new_part_skip(struct new_part *part, uint64_t to)
{
	const struct segment_range lost = {part->segment->record.uuid, part->end, to};

	part->end = to;
	return fsck_set_lost(part->f, &lost);
}

/* The marker of an evicted part whose table is lost would make the new part look sealed. */
static int remove_marker(const struct new_part *part)
{
	const struct uuid *uuid = &part->segment->record.uuid;
	char path[DISK_PATH_MAX];

	part_path(PART_MARKER, uuid, part->start, path);
	const int r = disk_unlink(part->f->disk, path);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	part_dir(PART_MARKER, uuid, path);
	return disk_sync_dir(part->f->disk, path);
}

static int new_part_install(struct new_part *part)
{
	const struct uuid *uuid = &part->segment->record.uuid;
	char path[DISK_PATH_MAX], dir[DISK_PATH_MAX];
	struct fsck *f = part->f;

	part_path(PART_DATA, uuid, part->start, path);
	fsck_set_intact(f, &(struct segment_range){*uuid, part->start, part->end});
	int r = disk_truncate(part->file, part->end - part->start);
	if (r == 0)
		r = fsck_write_entries(f, part->file, uuid, part->start, part->end - part->start);
	if (r == 0)
		r = fsck_save_damage(f, nullptr);
	if (r == 0)
		r = fsck_make_dir(f, uuid, dir);
	if (r == 0)
		r = disk_rename(f->disk, FSCK_NEW_PART_PATH, path);
	part->segment->filled |= r == 0;
	if (r == 0)
		r = disk_sync_dir(f->disk, dir);
	return r == 0 ? remove_marker(part) : r;
}

static void report_restored(struct fsck *f, const struct segment_range *range, const char *cause)
{
	char text[UUID_TEXT_LENGTH + 1];

	fsck_fixed(f,
		   "segment %s: bytes %" PRIu64 " to %" PRIu64
		   ", which %s, were restored from a copy",
		   uuid_format(&range->segment, text), range->from, range->to, cause);
}

/* ---- Bytes that no part holds ---------------------------------------------------------------- */

/* A new part ends the open part before it, so this saves what follows that part's last commit. */
static int keep_tail(struct fsck *f, struct fsck_segment *segment)
{
	const struct segment_range tail = {segment->record.uuid, segment->length,
					   segment->length + segment->torn};
	struct disk_file *file;

	if (segment->torn == 0)
		return 0;
	int r = part_file_open(f->disk, PART_DATA, &tail.segment, segment->open_start, DISK_READ,
			       &file);
	if (r < 0)
		return r;
	r = fsck_keep_bytes(f, file, segment->open_start, &tail);
	disk_close(file);
	if (r == 0)
		segment->torn = 0;
	return r;
}

enum filling { FILL_FROM_COPIES, FILL_AS_LOST };

/* Adds one part that ends at or before TO. Returns 1, or 0 if the copies have nothing. */
static int add_part(struct fsck *f, struct fsck_segment *segment, uint64_t to, enum filling filling)
{
	CLEANUP(new_part_close) struct new_part part = {};
	struct segment_range range = {segment->record.uuid, segment->length, to};

	if (range.to - range.from > f->geometry.data_size)
		range.to = range.from + f->geometry.data_size;
	int r = new_part_open(f, segment, range.from, &part);
	if (r == 0)
		r = filling == FILL_AS_LOST ? new_part_skip(&part, range.to)
					    : fsck_stream_copies(f, &range, new_part_append, &part);
	if (r < 0 || part.end == part.start)
		return r;
	r = keep_tail(f, segment);
	if (r == 0)
		r = new_part_install(&part);
	if (r < 0)
		return r;
	segment->length = part.end;
	return 1;
}

static int fill(struct fsck *f, struct fsck_segment *segment, uint64_t to)
{
	const uint64_t from = segment->length;

	int r = from < to ? fsck_copy_continues(f, segment) : 0;
	while (r > 0 && segment->length < to)
		r = add_part(f, segment, to, FILL_FROM_COPIES);
	if (segment->length > from) {
		f->result.problems++;
		report_restored(
			f, &(struct segment_range){segment->record.uuid, from, segment->length},
			"were missing here");
	}
	return r < 0 ? r : 0;
}

/* The copies lack the byte after SEGMENT. Ends HOLE where they resume, unless they are of another segment. */
static int find_hole(struct fsck *f, const struct fsck_segment *segment, struct segment_range *hole)
{
	const int r = fsck_copy_differs(f, segment);

	hole->from = segment->length;
	return r == 0 ? fsck_measure_hole(f, hole) : r < 0 ? r : 0;
}

/* As fsck_needs_backup(), for RANGE that follows SEGMENT. A backup that contradicts SEGMENT has nothing. */
static int backup_may_continue(struct fsck *f, struct fsck_segment *segment,
			       const struct segment_range *range)
{
	int r = fsck_needs_backup(f, segment, range);
	if (r <= 0)
		return r;
	r = fsck_copy_differs(f, segment);
	segment->backup_differs = r > 0;
	return r < 0 ? r : !r;
}

/* Fills the bucket's HOLE from a backup that may be older. Returns 1 if it has taken any bytes. */
static int fill_from_backup(struct fsck *f, struct fsck_segment *segment, struct segment_range hole)
{
	int r = backup_may_continue(f, segment, &hole);
	if (r <= 0)
		return r;
	const uint64_t confirmed =
		f->options.confirmed ? f->options.confirmed(f->options.arg, &hole.segment) : 0;
	if (confirmed <= hole.from && !f->options.allow_data_loss) {
		fsck_unconfirmed(f, segment, &hole);
		return 0;
	}
	r = fill(f, segment, confirmed > hole.from ? min_u64(confirmed, hole.to) : hole.to);
	hole.to = segment->length;
	if (confirmed <= hole.from && hole.from < hole.to)
		fsck_unconfirmed(f, segment, &hole);
	return r < 0 ? r : hole.from < hole.to;
}

int fsck_fill(struct fsck *f, struct fsck_segment *segment, uint64_t to)
{
	int r = 1;

	if (!fsck_backup_may_be_older(f, segment))
		return fill(f, segment, to);
	while (r > 0 && segment->length < to) {
		struct segment_range hole = {.segment = segment->record.uuid, .to = to};

		f->skips_backups = true;
		r = fill(f, segment, to);
		if (r == 0 && segment->length < to)
			r = find_hole(f, segment, &hole);
		f->skips_backups = false;
		if (r == 0 && segment->length < to)
			r = fill_from_backup(f, segment, hole);
	}
	return r < 0 ? r : 0;
}

/* Gives up the next bytes, as far as the copies lack them, and restores what follows up to TO. */
static int pass_hole(struct fsck *f, struct fsck_segment *segment, uint64_t to)
{
	struct segment_range hole = {segment->record.uuid, segment->length, to};

	f->skips_backups = segment->backup_differs;
	int r = find_hole(f, segment, &hole);
	f->skips_backups = false;
	while (r >= 0 && segment->length < hole.to)
		r = add_part(f, segment, hole.to, FILL_AS_LOST);
	return r < 0 ? r : fsck_fill(f, segment, to);
}

int fsck_fill_with_losses(struct fsck *f, struct fsck_segment *segment, uint64_t to)
{
	struct disk_space space = {};

	int r = f->disk->ops->space(f->disk, &space);
	if (r == 0 && to - segment->length > space.total + f->geometry.data_size)
		return -EFBIG; /* this disk cannot have held them */
	while (r == 0 && segment->length < to)
		r = pass_hole(f, segment, to);
	return r;
}

/* ---- An open part with corrupt commits ------------------------------------------------------- */

struct patch {
	uint8_t *data;
	size_t at;
};

static int patch_bytes(void *arg, const void *data, size_t size)
{
	struct patch *patch = arg;

	memcpy(patch->data + patch->at, data, size);
	patch->at += size;
	return 0;
}

/* Overlays the bytes in FILE with the pieces that the copies have. Returns 1 if they then match. */
static int patch_commit(const struct new_part *part, struct disk_file *file,
			const struct segment_range *commit, const struct part_gap *gap,
			uint8_t *data)
{
	const size_t size = (size_t)(commit->to - commit->from);
	struct patch patch = {.data = data};
	size_t got;

	memset(data, 0, size);
	int r = disk_read_around(file, data, size, gap->position, &got, nullptr);
	while (r == 0 && patch.at < size) {
		struct segment_range rest = {commit->segment, commit->from + patch.at, commit->to};

		r = fsck_stream_copies(part->f, &rest, patch_bytes, &patch);
		rest.from = commit->from + patch.at;
		if (r == 0)
			r = fsck_measure_hole(part->f, &rest);
		patch.at = (size_t)(rest.to - commit->from);
	}
	const struct hash found = hash_of(data, size);
	return r < 0 ? r : hash_equal(&found, gap->checksum);
}

static int append_commit(struct new_part *part, struct disk_file *file,
			 const struct segment_range *commit, const struct part_gap *gap)
{
	const size_t size = (size_t)(commit->to - commit->from);
	uint8_t *data = malloc(size);

	int r = data ? fsck_read_copies(part->f, commit, data, gap->checksum) : -ENOMEM;
	if (r == 0 && part->f->options.copies_verified > 0)
		r = patch_commit(part, file, commit, gap, data);
	if (r == 1)
		r = new_part_append(part, data, size);
	free(data);
	return r;
}

/* Appends what the copies have of GAP, up to their next hole, and gives up that hole. */
static int replace_piece(struct new_part *part, const struct part_scan *scan,
			 const struct part_gap *gap)
{
	struct segment_range range = {scan->segment, part->end, gap->to}, hole = range;

	int r = gap->checksum ? append_commit(part, scan->file, &range, gap)
			      : fsck_stream_copies(part->f, &range, new_part_append, part);
	range.to = hole.from = part->end;
	if (r == 0 && !gap->checksum)
		r = fsck_measure_hole(part->f, &hole);
	if (r < 0)
		return r;
	if (range.to > range.from)
		report_restored(part->f, &range, "did not match their checksum");
	return hole.from < hole.to ? new_part_skip(part, hole.to) : 0;
}

/* GAP has lost its checksum. */
static int replace_unchecked(struct new_part *part, const struct part_scan *scan,
			     const struct part_gap *gap)
{
	const struct segment_range range = {scan->segment, gap->from, gap->to};
	struct fsck *f = part->f;

	int r = f->options.allow_data_loss ? backup_may_continue(f, part->segment, &range) : 0;
	if (r < 0)
		return r;
	if (r > 0)
		fsck_unconfirmed(f, part->segment, &range);
	f->skips_backups = r == 0 && fsck_backup_may_be_older(f, part->segment);
	r = fsck_copy_differs(f, part->segment);
	if (r > 0)
		r = new_part_skip(part, gap->to);
	while (r == 0 && part->end < gap->to)
		r = replace_piece(part, scan, gap);
	f->skips_backups = false;
	return r;
}

static int replace_gap(void *arg, const struct part_scan *scan, const struct part_gap *gap)
{
	struct new_part *part = arg;
	const struct segment_range range = {scan->segment, gap->from, gap->to};

	part->segment->length = gap->from;
	int r = gap->checksum ? replace_piece(part, scan, gap) : replace_unchecked(part, scan, gap);
	return r < 0 ? r : fsck_keep_bytes(part->f, scan->file, gap->from - gap->position, &range);
}

int fsck_rebuild_open(struct fsck *f, struct fsck_segment *segment, struct part_scan *scan)
{
	CLEANUP(new_part_close) struct new_part part = {};

	scan->bytes = new_part_append;
	scan->gap = replace_gap;
	scan->arg = &part;
	const uint64_t length = scan->length;
	int r = new_part_open(f, segment, scan->start, &part);
	if (r == 0)
		r = part_scan(scan);
	scan->arg = nullptr;
	if (r == 0 && scan->length != length)
		r = -EAGAIN;
	segment->length = scan->start + length;
	if (r == 0)
		r = keep_tail(f, segment);
	return r < 0 ? r : new_part_install(&part);
}
