/*
 * The check of one segment: its parts follow each other without a gap, and hold all that is known to have been there. What a copy
 * has of the rest is brought back (fsck_copy.c) before the next part is looked at.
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
 * An open part that was cut loses its table, but not the zeros that are written ahead. Where somebody knows how much there was, they are
 * not taken for data.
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
 * Where a part ends that nothing follows, and whose table, index or size is not right: the catalogue knows if the segment was
 * sealed, else the table may. Without one it is the file that tells, whether or not it was cut to the part's length.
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
	r = fsck_judge_sealed(f->disk, &segment->record.uuid, start, r);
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

/* Returns 1: sealed, up to *RET_END; 0: open; -EBADMSG: sealed once, and its table is gone or wrong, as FINDING says. */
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

/*
 * A sealed part that is not right: what follows it may be, unless nothing is left of it. LIMIT is where the next one begins.
 */
static int pass_bad_part(struct fsck *f, struct fsck_segment *segment,
			 const struct part_found *found, uint64_t limit)
{
	uint64_t size = 0;

	segment->damaged_start = found->start;
	segment->damaged = part_is_lost(f->disk, &segment->record.uuid, found);
	if (segment->damaged)
		return 0;
	/* Without its bytes nobody can make a table for them. */
	segment->bad_tables += found->data;
	int r = part_file_size(f->disk, &segment->record.uuid, found->start, &size);
	if (r == -ENOENT)
		r = 0;
	if (r < 0)
		return r;
	/* It was not cut yet, or a repair has made an open one of it: its commits tell. */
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

/* The first byte that nobody has any more of those that are not on this disk. */
static uint64_t gone_from(const struct fsck *f, const struct fsck_segment *segment)
{
	return f->options.repair && f->options.gone
		       ? f->options.gone(f->options.arg, &segment->record.uuid)
		       : UINT64_MAX;
}

static void tell_gone(struct fsck *f, const struct fsck_segment *segment, uint64_t from)
{
	char text[UUID_TEXT_LENGTH + 1];

	f->result.problems++;
	fsck_fixed(f,
		   "segment %s: bytes from %" PRIu64
		   " on, which only the cloud had, are lost there, and given up",
		   uuid_format(&segment->record.uuid, text), from);
}

/*
 * Bytes of the part at START, which is elsewhere, are lost. A backup may have all of it; else it goes, with what follows, which is
 * kept. What the cloud still has of it comes back behind that, as the end of the segment.
 */
static int give_up_part(struct fsck *f, struct fsck_segment *segment, uint64_t start, uint64_t gone)
{
	int r = fsck_fill_sealed(f, &segment->record.uuid, start, true);

	if (r != 0)
		return r < 0 ? r : 0;
	tell_gone(f, segment, gone);
	segment->filled = segment->given_up = true;
	segment->open = false;
	r = fsck_move_parts(f, segment, start);
	return r < 0 ? r : 1;
}

/* One that is here, or may be. LIMIT is where the next one begins. */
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

/* The parts in order. SEGMENT's length is what they hold without a gap. */
static int check_parts(struct fsck *f, struct fsck_segment *segment, const struct part_list *list)
{
	const bool sealed_state = segment->record.state == CATALOGUE_SEALED;
	const uint64_t gone = gone_from(f, segment);
	int r = 0;

	for (size_t i = 0; i < list->count && r == 0 && !segment->damaged; i++) {
		const struct part_found *found = &list->items[i];
		uint64_t limit = i + 1 < list->count ? list->items[i + 1].start : UINT64_MAX;

		/* Behind the end of a sealed segment only a part that never held a byte can begin. */
		if (sealed_state && found->start >= segment->record.length)
			break;
		r = fsck_fill(f, segment, found->start);
		segment->open = false;
		if (r == 0 && found->start != segment->length)
			length_finding(f, segment, segment->length);
		else if (r == 0 && gone < limit && part_is_remote(found))
			r = give_up_part(f, segment, found->start, gone);
		if (r == 0 && !segment->damaged)
			r = check_part(f, segment, found, limit);
	}
	return r < 0 ? r : 0;
}

static void tell_lost(struct fsck *f, const struct fsck_segment *segment)
{
	if (f->options.lost)
		f->options.lost(f->options.arg, &segment->record.uuid, segment->length,
				segment->record.created_ns);
}

/* What somebody outside knows of, and nobody has any more, is given up; a mount may still get it. */
static void tell_missing(struct fsck *f, struct fsck_segment *segment, uint64_t known)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr finding;

	(void)reterr_set(&finding, -EBADMSG,
			 "segment %s: bytes %" PRIu64 " to %" PRIu64
			 ", which were in the cloud or on their way there, are missing here%s",
			 uuid_format(&segment->record.uuid, text), segment->length, known,
			 f->options.repair ? ", and cannot be had any more"
					   : "; the next mount brings them back, if it can");
	f->result.problems++;
	if (f->options.found)
		f->options.found(f->options.arg, &finding, f->options.repair);
	if (f->options.repair)
		tell_lost(f, segment);
}

/* Whether all is there that the catalogue and others know to have been. */
static int check_length(struct fsck *f, struct fsck_segment *segment)
{
	const bool sealed_state = segment->record.state == CATALOGUE_SEALED;
	const uint64_t said = segment->record.length;
	const uint64_t known = fsck_known_length(f, &segment->record.uuid);

	int r = fsck_fill(f, segment, known > said ? known : said);
	if (r < 0)
		return r;
	if (segment->given_up) {
		if (segment->length < known)
			tell_lost(f, segment);
		return 0;
	}
	/* A part does not grow once it is sealed: the record is of an older segment with this UUID. */
	if (sealed_state && segment->length > said)
		fsck_reopen(&segment->record);
	/* Open: so many bytes were there when the open part was begun, and then at least one more. */
	bool begun = !sealed_state && segment->record.flags & CATALOGUE_BEGUN;
	if (!segment->damaged && segment->length < said + begun)
		length_finding(f, segment, segment->length);
	if (segment->length < known && (f->options.repair || !segment->damaged))
		tell_missing(f, segment, known);
	return 0;
}

/* One that came with a clone has no part here. */
static void cut_inherited(struct fsck *f, struct fsck_segment *segment, uint64_t gone)
{
	struct catalogue_record *record = &segment->record;

	tell_gone(f, segment, gone);
	record->length = gone;
	if (record->frames_next > gone)
		record->frames_next = gone;
	if (gone == 0)
		record->state = CATALOGUE_REMOVED;
	f->catalogue_changed = true;
	segment->length = gone;
	tell_lost(f, segment);
}

/* What the disk refuses to give is a finding as well: the other segments are checked all the same. */
int fsck_check_segment(struct fsck *f, struct fsck_segment *segment)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr finding;
	struct part_list list;

	f->result.segments++;
	if (segment->record.flags & CATALOGUE_INHERITED &&
	    gone_from(f, segment) < segment->record.length)
		cut_inherited(f, segment, gone_from(f, segment));
	if (segment->record.flags & CATALOGUE_INHERITED) {
		segment->length = segment->record.length;
		f->result.segments_remote++;
		f->result.bytes_remote += segment->length;
		f->result.bytes_unverified += f->options.deep ? segment->length : 0;
		return 0; /* who brings its bytes verifies them: nothing here could */
	}
	uint64_t parts_remote = f->result.parts_remote;
	int r = part_list_load(f->disk, &segment->record.uuid, &list);
	fsck_doubt_record(f, segment, r == 0 ? &list : NULL);
	if (r == 0) {
		r = check_parts(f, segment, &list);
		if (r == 0)
			r = check_length(f, segment);
		part_list_done(&list);
	}
	f->result.segments_remote += f->result.parts_remote > parts_remote;
	f->result.torn_bytes += segment->filled ? 0 : segment->torn;
	if (r == 0 || r == -ENOMEM || f->away.code)
		return r;
	segment->unreadable = true;
	(void)reterr_set(&finding, r, "segment %s: cannot be read at byte %" PRIu64 ": %s",
			 uuid_format(&segment->record.uuid, text), segment->length, strerror(-r));
	fsck_found(f, &finding);
	return 0;
}
