/*
 * Checks that the parts of a segment are contiguous, and reach the length that the segment is known
 * to have had. A repair fills each gap from the copies, or else with a lost range (rebuild.c).
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "engine/fsck/fsck.h"
#include "engine/part/list.h"
#include "engine/part/scan.h"
#include "engine/part/sealed.h"

/* Makes SEGMENT reach TO. Only FSCK_PASS_REPAIR always does so; a check reports what is missing. */
static int reach(struct fsck *f, struct fsck_segment *segment, uint64_t to)
{
	char text[UUID_TEXT_LENGTH + 1];

	int r = fsck_fill(f, segment, to);
	if (r < 0 || segment->length >= to)
		return r;
	if (f->pass == FSCK_PASS_REPAIR)
		return fsck_fill_with_losses(f, segment, to);
	segment->damaged = true;
	fsck_damage(f, "segment %s: bytes from %" PRIu64 " on are missing: no part holds them",
		    uuid_format(&segment->record.uuid, text), segment->length);
	fsck_damaged_range(f, &(struct segment_range){segment->record.uuid, segment->length, to});
	return 0;
}

/* The bytes below END were in a sealed part. A repair gives up missing ones only with permission. */
static void guard_sealed(const struct fsck *f, struct fsck_segment *segment, uint64_t end)
{
	if (f->options.repair && !f->options.allow_data_loss && segment->length < end)
		segment->undecided = true;
}

/* Whether an evicted part can be replaced: without a copy, that would hide the bucket's bytes. */
static bool can_refetch(const struct fsck *f, const struct part_found *found)
{
	return found->data || !found->has_marker || f->options.copies_verified > 0;
}

/* The tree writes no empty frames, so the first one is where preallocated zeros begin. */
static int end_of_tree_frames(struct fsck *f, const struct uuid *segment, uint64_t start,
			      struct disk_file *file, uint64_t *end)
{
	struct sealed_header before = {};
	uint8_t header[ENGINE_FRAME_HEADER_SIZE];
	void *table;

	while (before.start + before.length < start) {
		if (sealed_load_table(f->disk, segment, before.start + before.length, nullptr,
				      &before, &table) < 0)
			return -ENOENT;
		free(table);
		if (before.length == 0)
			return -ENOENT;
	}
	if (before.frames_bad || before.frames_next < start)
		return -ENOENT;
	uint64_t at = before.frames_next - start;
	while (at < *end) {
		if (disk_read_full(file, header, sizeof(header), at) < 0 ||
		    load_le64(header) == 0 || load_le64(header) > ENGINE_FRAME_PAYLOAD_MAX)
			return -ENOENT;
		at += sizeof(header) + load_le64(header);
	}
	*end = at;
	return 0;
}

/*
 * A truncated open part loses its commit table, but may keep its preallocated zeros. Reduces SIZE
 * so that they do not count as data, as far as anything tells them apart.
 */
static int pass_zeros(struct fsck *f, struct fsck_segment *segment, const struct part_scan *part,
		      uint64_t *size)
{
	const uint64_t known = fsck_known_length(f, &part->segment);
	const bool is_tree = engine_class_is_tree((enum engine_class)segment->record.class);
	uint64_t end;

	if (segment->record.class == ENGINE_CLASS_TREE_LOG &&
	    intent_has_records(&f->geometry, part->file, part_tag(&part->segment, part->start)))
		*size = intent_start(&f->geometry);
	int r = part_file_nonzero_end(part->file, *size, &end);
	if (r < 0)
		return r;
	const bool exact = is_tree && end_of_tree_frames(f, &part->segment, part->start, part->file,
							 &end) == 0;
	if (is_tree && (exact ? end > *size : end + ENGINE_FRAME_HEADER_SIZE > *size))
		fsck_need(segment, part->start + *size + 1); /* the cut is within a frame */
	if (known > part->start + end)
		end = known - part->start;
	/* An adopted segment may have been sealed, and then its zeros are data. */
	if ((exact || (known > part->start && !segment->adopted)) && end < *size)
		*size = end;
	return 0;
}

/*
 * Determines the end of a last part with a corrupt table, index or size. Asks the catalogue if the
 * segment is sealed, then the table, and finally the size of the file.
 */
static int bad_part_end(struct fsck *f, struct fsck_segment *segment, uint64_t start, uint64_t *ret)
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
	int r = sealed_load_table(f->disk, &segment->record.uuid, start, nullptr, &header, &table);
	if (r == 0) {
		free(table);
		*ret = start + header.length;
		return 0;
	}
	r = fsck_classify_error(f->disk, &segment->record.uuid, start, r);
	if (r != -ENOENT && r != -EBADMSG)
		return r;
	segment->end_damaged = segment->end_unknown = true;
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
static int check_table(struct fsck *f, struct fsck_segment *segment, const struct part_found *found,
		       uint64_t *ret_end, struct reterr *finding)
{
	char text[UUID_TEXT_LENGTH + 1];
	const uint64_t start = found->start;
	int r = fsck_check_sealed(f, segment, start, ret_end, finding);

	if (r == -EBADMSG && can_refetch(f, found)) {
		int filled = fsck_fill_sealed(f, &segment->record.uuid, start);
		if (filled != 0)
			r = filled < 0 ? filled
				       : fsck_check_sealed(f, segment, start, ret_end, finding);
	}
	if (r != 0)
		return r;
	r = fsck_was_sealed(f, segment, found);
	if (r != 1)
		return r;
	return reterr_set(finding, -EBADMSG,
			  "segment %s: the sealed part at byte %" PRIu64 " has no table",
			  uuid_format(&segment->record.uuid, text), start);
}

/* Passes a sealed part whose files do not open. LIMIT is the start of the next part. */
static int pass_bad_part(struct fsck *f, struct fsck_segment *segment,
			 const struct part_found *found, uint64_t limit)
{
	const struct uuid *uuid = &segment->record.uuid;
	uint64_t size = 0;

	segment->bad_tables++;
	int r = part_file_size(f->disk, uuid, found->start, &size);
	if (r < 0 && r != -ENOENT)
		return r;
	/*
	 * The file has a commit table if sealing is unfinished, or a repair reopened it. A crash may
	 * have torn one that lacks its second copy, so that one is used only if nothing else has the end.
	 */
	const bool end_known = limit != UINT64_MAX || segment->record.state == CATALOGUE_SEALED;
	if (size >= part_table_offset(&f->geometry, PART_TABLE_COPIES) ||
	    (size > f->geometry.data_size && !end_known))
		return fsck_check_open(f, segment, found->start, limit);
	r = limit == UINT64_MAX ? bad_part_end(f, segment, found->start, &limit) : 0;
	if (r == 0)
		r = fsck_check_unindexed(f, segment, found->start,
					 found->start + size < limit ? found->start + size : limit);
	if (r < 0)
		return r;
	segment->length = found->start + size;
	if (f->options.repair && can_refetch(f, found)) {
		r = reach(f, segment, limit);
		guard_sealed(f, segment, limit);
	} else if (part_is_lost(f->disk, uuid, found)) {
		fsck_damaged_range(f, &(struct segment_range){*uuid, found->start, limit});
	}
	segment->length = limit;
	return r;
}

/* Checks a sealed or open part. LIMIT is the start of the next one. */
static int check_part(struct fsck *f, struct fsck_segment *segment, const struct part_found *found,
		      uint64_t limit)
{
	struct reterr finding = {};

	segment->length = found->start;
	segment->torn = segment->torn_end = 0;
	int r = check_table(f, segment, found, &segment->length, &finding);
	if (r == -EBADMSG) {
		fsck_found(f, &finding);
		return pass_bad_part(f, segment, found, limit);
	}
	if (r == 0)
		r = fsck_check_open(f, segment, found->start, limit);
	return r < 0 ? r : 0;
}

/* A part that starts within its predecessor does not belong to the segment. */
static int check_stray(struct fsck *f, struct fsck_segment *segment, const struct part_found *found)
{
	char text[UUID_TEXT_LENGTH + 1];

	segment->damaged = true;
	fsck_damage(f, "segment %s: the part at byte %" PRIu64 " overlaps the one before it",
		    uuid_format(&segment->record.uuid, text), found->start);
	return f->pass == FSCK_PASS_REPAIR ? fsck_keep_part(f, &segment->record.uuid, found->start)
					   : 0;
}

static int check_parts(struct fsck *f, struct fsck_segment *segment, const struct part_list *list)
{
	const bool sealed_state = segment->record.state == CATALOGUE_SEALED;
	int r = 0;

	segment->length = segment->torn = 0;
	for (size_t i = 0; i < list->count && r == 0; i++) {
		const struct part_found *found = &list->items[i];
		uint64_t limit = i + 1 < list->count ? list->items[i + 1].start : UINT64_MAX;

		/* A part beyond the end of a sealed segment has never held data. */
		if (sealed_state && found->start >= segment->record.length)
			break;
		if (found->start < segment->length) {
			r = check_stray(f, segment, found);
			continue;
		}
		r = reach(f, segment, found->start);
		if (segment->torn == 0) /* otherwise the gap is the end of an open part */
			guard_sealed(f, segment, found->start);
		if (r == 0)
			r = check_part(f, segment, found, limit);
	}
	return r;
}

/* Reports that SEGMENT is shorter than KNOWN. In a repair, the copies have failed. */
static void report_missing(struct fsck *f, struct fsck_segment *segment, uint64_t known)
{
	const bool lost = f->options.repair && !segment->undecided;
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr finding;

	(void)reterr_set(&finding, -EBADMSG,
			 "segment %s: bytes %" PRIu64 " to %" PRIu64
			 ", which were uploaded or being uploaded, are missing here%s",
			 uuid_format(&segment->record.uuid, text), segment->length, known,
			 lost                ? ", and no copy has them"
			 : f->options.repair ? ""
					     : "; the next mount tries to restore them");
	f->result.problems++;
	if (f->options.found)
		f->options.found(f->options.arg, &finding, lost);
	if (lost && f->options.lost)
		f->options.lost(f->options.arg, &segment->record.uuid, segment->length,
				segment->record.created_ns);
}

/* A backup that is longer than a sealed segment may have an older one with its UUID. */
static uint64_t known_length(const struct fsck *f, const struct fsck_segment *segment)
{
	const struct catalogue_record *record = &segment->record;
	const bool has_exact_length = record->state == CATALOGUE_SEALED && !f->catalogue_damaged &&
				      !f->catalogue_torn;

	if (!segment->backup_differs &&
	    (!has_exact_length || !fsck_backup_may_be_older(f, segment)))
		return fsck_known_length(f, &record->uuid);
	return f->options.uploaded ? f->options.uploaded(f->options.arg, &record->uuid) : 0;
}

/* Compares the length with the catalogue, and with what the caller knows and requires. */
static int check_length(struct fsck *f, struct fsck_segment *segment)
{
	struct catalogue_record *record = &segment->record;
	const bool sealed_state = record->state == CATALOGUE_SEALED;
	uint64_t known = known_length(f, segment);
	/* CATALOGUE_BEGUN promises at least one byte beyond the recorded length. */
	const uint64_t begun = record->length + (!sealed_state && record->flags & CATALOGUE_BEGUN);
	const uint64_t recorded = !sealed_state && record->durable > begun ? record->durable
									   : begun;

	segment->end_damaged |= segment->length < recorded || segment->length < known;
	segment->end_unknown |= segment->length <= record->length;
	int r = fsck_fill(f, segment, known > recorded ? known : recorded);
	if (r < 0)
		return r;
	known = known_length(f, segment); /* the backup may have turned out to differ */
	guard_sealed(f, segment, record->length);
	f->result.logs_refilled += !sealed_state && segment->end_unknown && segment->filled &&
				   record->class == ENGINE_CLASS_TREE_LOG;
	/* Sealed parts never grow, so the record is of an older segment with this UUID. */
	if (sealed_state && segment->length > recorded)
		fsck_reopen(record);
	fsck_need(segment, recorded);
	if (f->options.required)
		fsck_need(segment,
			  f->options.required(f->options.arg, &record->uuid, segment->end_damaged));
	/* If one byte of a commit was durable, all were. */
	if (segment->length < segment->needed)
		fsck_need(segment, segment->torn_end);
	if (segment->length >= known || f->pass == FSCK_PASS_REPAIR)
		return reach(f, segment, segment->needed);
	report_missing(f, segment, known);
	segment->damaged |= segment->length < segment->needed;
	return 0;
}

/* A read error is a finding, so that the other segments are still checked. */
int fsck_check_segment(struct fsck *f, struct fsck_segment *segment)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr finding;
	struct part_list list;

	f->result.segments++;
	if (segment->record.flags & CATALOGUE_INHERITED)
		return fsck_check_inherited(f, segment);
	uint64_t parts_remote = f->result.parts_remote;
	int r = part_list_load(f->disk, &segment->record.uuid, &list);
	if (f->pass == FSCK_PASS_CHECK)
		fsck_reopen_if_stale(f, segment, r == 0 ? &list : nullptr);
	if (r == 0) {
		r = check_parts(f, segment, &list);
		if (r == 0)
			r = check_length(f, segment);
		part_list_done(&list);
	}
	f->result.segments_undecided += segment->undecided;
	f->result.segments_remote += f->result.parts_remote > parts_remote;
	f->result.torn_bytes += segment->end_damaged ? 0 : segment->torn;
	if (r == 0 || r == -ENOMEM || f->unreachable.code || f->pass == FSCK_PASS_REPAIR)
		return r;
	segment->unreadable = true;
	(void)reterr_set(&finding, r, "segment %s: cannot be read at byte %" PRIu64 ": %s",
			 uuid_format(&segment->record.uuid, text), segment->length, strerror(-r));
	fsck_found(f, &finding);
	return 0;
}
