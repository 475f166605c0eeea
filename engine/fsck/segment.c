/*
 * Checks that the parts of a segment are contiguous, and reach the length that the segment is known
 * to have had. A repair fills each gap from the copies (copy.c) before it checks the next part.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "engine/fsck/fsck.h"
#include "engine/part/list.h"
#include "engine/part/scan.h"
#include "engine/part/sealed.h"

static void length_finding(struct fsck *f, struct fsck_segment *segment, uint64_t length)
{
	char text[UUID_TEXT_LENGTH + 1];

	segment->damaged = true;
	segment->damaged_start = length;
	fsck_damage(f, "segment %s: bytes from %" PRIu64 " on are missing: no part holds them",
		    uuid_format(&segment->record.uuid, text), length);
}

/*
 * A truncated open part loses its commit table, but keeps its preallocated zeros. Reduces SIZE so
 * that trailing zeros beyond the segment's known length do not count as data.
 */
static int pass_zeros(struct fsck *f, const struct fsck_segment *segment,
		      const struct part_scan *part, uint64_t *size)
{
	uint64_t known = fsck_known_length(f, &segment->record.uuid), end = 0;
	uint8_t block[DISK_BLOCK_SIZE];
	size_t got = 1;
	int r = 0;

	if (known <= part->start || part->start + *size <= known)
		return 0;
	end = known - part->start;
	for (uint64_t at = end; r == 0 && got > 0 && at < *size; at += got) {
		r = disk_read_around(part->file, block, sizeof(block), at, &got, NULL);
		for (size_t i = 0; r == 0 && i < got; i++)
			if (block[i])
				end = at + i + 1;
	}
	*size = end;
	return r;
}

/*
 * Determines the end of a last part with a corrupt table, index or size. Asks the catalogue if the
 * segment is sealed, then the table, and finally the size of the file.
 */
static int bad_part_end(struct fsck *f, const struct fsck_segment *segment, uint64_t start,
			uint64_t *ret)
{
	struct part_scan scan = {.geometry = f->geometry,
				 .segment = segment->record.uuid,
				 .start = start,
				 .limit = UINT64_MAX};
	struct sealed_header header;
	void *table;
	uint64_t size = 0;

	*ret = segment->record.length;
	if (segment->record.state == CATALOGUE_SEALED)
		return 0;
	*ret = start;
	int r = sealed_load_table(f->disk, &segment->record.uuid, start, NULL, &header, &table);
	if (r == 0) {
		free(table);
		*ret = start + header.length;
		return 0;
	}
	r = fsck_classify_error(f->disk, &segment->record.uuid, start, r);
	if (r != -ENOENT && r != -EBADMSG)
		return r;
	r = part_file_open(f->disk, PART_DATA, &segment->record.uuid, start, DISK_READ, &scan.file);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	r = disk_size(scan.file, &size);
	if (r == 0)
		r = pass_zeros(f, segment, &scan, &size);
	disk_close(scan.file);
	*ret = start + size;
	return r;
}

/* Returns 1 if sealed, 0 if open, and -EBADMSG with FINDING if its table is lost or corrupt. */
static int check_table(struct fsck *f, struct fsck_segment *segment, uint64_t start,
		       uint64_t *ret_end, struct reterr *finding)
{
	char text[UUID_TEXT_LENGTH + 1];
	int r = fsck_check_sealed(f, segment, start, ret_end, finding);

	if (r == -EBADMSG) {
		int filled = fsck_fill_sealed(f, &segment->record.uuid, start, false);
		if (filled != 0)
			r = filled < 0 ? filled
				       : fsck_check_sealed(f, segment, start, ret_end, finding);
	}
	if (r != 0)
		return r;
	r = fsck_was_sealed(f, segment, start);
	if (r != 1)
		return r;
	return reterr_set(finding, -EBADMSG,
			  "segment %s: the sealed part at byte %" PRIu64 " has no table",
			  uuid_format(&segment->record.uuid, text), start);
}

/* Skips a corrupt sealed part, unless it is lost entirely. LIMIT is the start of the next part. */
static int pass_bad_part(struct fsck *f, struct fsck_segment *segment,
			 const struct part_found *found, uint64_t limit)
{
	uint64_t size = 0;

	segment->damaged_start = found->start;
	segment->damaged = part_is_lost(f->disk, &segment->record.uuid, found);
	if (segment->damaged)
		return 0;
	/* A table can be rebuilt only from local data. */
	segment->bad_tables += found->data;
	int r = part_file_size(f->disk, &segment->record.uuid, found->start, &size);
	if (r == -ENOENT)
		r = 0;
	if (r < 0)
		return r;
	/* The file still has a commit table: sealing is unfinished, or a repair reopened it. */
	if (size > f->geometry.data_size)
		return fsck_check_open(f, segment, found->start, limit, &segment->length);
	if (limit == UINT64_MAX)
		r = bad_part_end(f, segment, found->start, &limit);
	/* A copy may have what the file lacks. */
	if (r == 0 && found->data && found->start + size < limit) {
		segment->length = found->start + size;
		r = fsck_fill(f, segment, limit);
	}
	segment->length = limit;
	return r;
}

/* The first remote byte of SEGMENT that the cloud has lost, or UINT64_MAX. */
static uint64_t gone_from(const struct fsck *f, const struct fsck_segment *segment)
{
	return f->options.repair && f->options.gone
		       ? f->options.gone(f->options.arg, &segment->record.uuid)
		       : UINT64_MAX;
}

static void report_gone(struct fsck *f, const struct fsck_segment *segment, uint64_t from)
{
	char text[UUID_TEXT_LENGTH + 1];

	f->result.problems++;
	fsck_fixed(f,
		   "segment %s: bytes from %" PRIu64
		   " on are discarded: the bucket has lost the only copy",
		   uuid_format(&segment->record.uuid, text), from);
}

/*
 * The cloud has lost data of the evicted part at START. Unless a backup has the whole part, drops
 * it and moves later parts to lost+found/. check_length() then fetches the prefix that survives.
 */
static int discard_part(struct fsck *f, struct fsck_segment *segment, uint64_t start, uint64_t gone)
{
	int r = fsck_fill_sealed(f, &segment->record.uuid, start, true);

	if (r != 0)
		return r < 0 ? r : 0;
	report_gone(f, segment, gone);
	segment->filled = segment->discarded = true;
	segment->open = false;
	r = fsck_move_parts(f, segment, start);
	return r < 0 ? r : 1;
}

/* Checks a sealed or open part. LIMIT is the start of the next one. */
static int check_part(struct fsck *f, struct fsck_segment *segment, const struct part_found *found,
		      uint64_t limit)
{
	struct reterr finding = {0};
	uint64_t end = found->start;

	int r = check_table(f, segment, found->start, &end, &finding);
	if (r == -EBADMSG) {
		fsck_found(f, &finding);
		return pass_bad_part(f, segment, found, limit);
	}
	if (r == 0)
		r = fsck_check_open(f, segment, found->start, limit, &end);
	segment->length = end;
	if (r >= 0 && segment->damaged && limit != UINT64_MAX)
		r = fsck_pass_damage(f, segment, limit);
	return r < 0 ? r : 0;
}

/* Checks the parts in order, and sets SEGMENT's length to their contiguous prefix. */
static int check_parts(struct fsck *f, struct fsck_segment *segment, const struct part_list *list)
{
	const bool sealed_state = segment->record.state == CATALOGUE_SEALED;
	const uint64_t gone = gone_from(f, segment);
	int r = 0;

	for (size_t i = 0; i < list->count && r == 0 && !segment->damaged; i++) {
		const struct part_found *found = &list->items[i];
		uint64_t limit = i + 1 < list->count ? list->items[i + 1].start : UINT64_MAX;

		/* A part beyond the end of a sealed segment has never held data. */
		if (sealed_state && found->start >= segment->record.length)
			break;
		r = fsck_fill(f, segment, found->start);
		segment->open = false;
		if (r == 0 && found->start != segment->length)
			length_finding(f, segment, segment->length);
		else if (r == 0 && gone < limit && part_is_remote(found))
			r = discard_part(f, segment, found->start, gone);
		if (r == 0 && !segment->damaged)
			r = check_part(f, segment, found, limit);
	}
	return r < 0 ? r : 0;
}

static void report_lost(struct fsck *f, const struct fsck_segment *segment)
{
	if (f->options.lost)
		f->options.lost(f->options.arg, &segment->record.uuid, segment->length,
				segment->record.created_ns);
}

/* Reports that SEGMENT is shorter than KNOWN. In a repair the copies have failed, so it is lost. */
static void report_missing(struct fsck *f, struct fsck_segment *segment, uint64_t known)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr finding;

	(void)reterr_set(&finding, -EBADMSG,
			 "segment %s: bytes %" PRIu64 " to %" PRIu64
			 ", which were uploaded or being uploaded, are missing here%s",
			 uuid_format(&segment->record.uuid, text), segment->length, known,
			 f->options.repair ? ", and no copy has them"
					   : "; the next mount tries to restore them");
	f->result.problems++;
	if (f->options.found)
		f->options.found(f->options.arg, &finding, f->options.repair);
	if (f->options.repair)
		report_lost(f, segment);
}

/* Compares the length with the catalogue, the upload journal and the backup. */
static int check_length(struct fsck *f, struct fsck_segment *segment)
{
	const bool sealed_state = segment->record.state == CATALOGUE_SEALED;
	const uint64_t recorded = segment->record.length;
	const uint64_t known = fsck_known_length(f, &segment->record.uuid);

	int r = fsck_fill(f, segment, known > recorded ? known : recorded);
	if (r < 0)
		return r;
	if (segment->discarded) {
		if (segment->length < known)
			report_lost(f, segment);
		return 0;
	}
	/* Sealed parts never grow, so the record is of an older segment with this UUID. */
	if (sealed_state && segment->length > recorded)
		fsck_reopen(&segment->record);
	/* CATALOGUE_BEGUN promises at least one byte beyond the recorded length. */
	bool begun = !sealed_state && segment->record.flags & CATALOGUE_BEGUN;
	if (!segment->damaged && segment->length < recorded + begun)
		length_finding(f, segment, segment->length);
	if (segment->length < known && (f->options.repair || !segment->damaged))
		report_missing(f, segment, known);
	return 0;
}

/* Truncates a segment that came with a clone. It has no local parts. */
static void truncate_inherited(struct fsck *f, struct fsck_segment *segment, uint64_t gone)
{
	struct catalogue_record *record = &segment->record;

	report_gone(f, segment, gone);
	record->length = gone;
	if (record->frames_next > gone)
		record->frames_next = gone;
	if (gone == 0)
		record->state = CATALOGUE_REMOVED;
	f->catalogue_changed = true;
	segment->length = gone;
	report_lost(f, segment);
}

/* A read error is a finding, so that the other segments are still checked. */
int fsck_check_segment(struct fsck *f, struct fsck_segment *segment)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr finding;
	struct part_list list;

	f->result.segments++;
	if (segment->record.flags & CATALOGUE_INHERITED &&
	    gone_from(f, segment) < segment->record.length)
		truncate_inherited(f, segment, gone_from(f, segment));
	if (segment->record.flags & CATALOGUE_INHERITED) {
		segment->length = segment->record.length;
		f->result.segments_remote++;
		f->result.bytes_remote += segment->length;
		f->result.bytes_unverified += f->options.deep ? segment->length : 0;
		return 0; /* no local checksums: the cloud reader verifies it */
	}
	uint64_t parts_remote = f->result.parts_remote;
	int r = part_list_load(f->disk, &segment->record.uuid, &list);
	fsck_reopen_if_stale(f, segment, r == 0 ? &list : NULL);
	if (r == 0) {
		r = check_parts(f, segment, &list);
		if (r == 0)
			r = check_length(f, segment);
		part_list_done(&list);
	}
	f->result.segments_remote += f->result.parts_remote > parts_remote;
	f->result.torn_bytes += segment->filled ? 0 : segment->torn;
	if (r == 0 || r == -ENOMEM || f->unreachable.code)
		return r;
	segment->unreadable = true;
	(void)reterr_set(&finding, r, "segment %s: cannot be read at byte %" PRIu64 ": %s",
			 uuid_format(&segment->record.uuid, text), segment->length, strerror(-r));
	fsck_found(f, &finding);
	return 0;
}
