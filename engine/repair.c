/*
 * What `fsck --repair` does about what fsck.c found. It mends just so much that the ordinary recovery can do the rest
 * at the next open, and writes in an order that bears a crash after each step; running it again goes on. The catalogue comes
 * first, then the root log itself, the segments, and the roots that need them.
 *
 *   a damaged copy of the superblock       is written again from the good one
 *   an open part, damaged in the middle    what lies behind the damage is copied to lost+found/, and the entries of the
 *                                          commit table from there on are zeroed: the part ends at the damage
 *   its end torn off, below a root         the same
 *   a block of it that cannot be read      the same; in the copy it is filled with the byte 0xdb
 *   missing bytes                          the parts behind them move to lost+found/; the segment ends before them
 *   a damaged table or index of a sealed part  the part gets a commit table again (its bytes are verified by the table, if
 *                                          that is good) and becomes an open part, which recovery seals anew
 *                                          a table or index that cannot be read is a damaged one
 *   a root whose bytes are missing         the newest one that is whole is published again, on top (fsck_roots.c); if none is, or
 *                                          none can be read, the log of roots begins anew, and the old one is in lost+found/
 *   a damaged journal                      a copy goes to lost+found/; the records before the damage stay
 *   a damaged catalogue                    is made again from what verifies of it and from the directories of segments; what it
 *                                          says of one may be old, and recovery goes through those that have grown
 *
 * All this is for what no copy has: what one has was brought back while the segment was checked (fsck_copy.c). A page of a sealed part
 * that does not match its sum stays, is named, and reads of it fail.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/buf.h"
#include "engine/fsck.h"
#include "engine/journal.h"
#include "engine/lost_found.h"
#include "engine/part_list.h"
#include "engine/part_scan.h"
#include "engine/sealed.h"

enum { ZERO_PIECE = 1 << 20 };

void fsck_fixed(struct fsck *f, const char *format, ...)
{
	struct reterr finding = {0};
	va_list args;

	va_start(args, format);
	(void)vsnprintf(finding.text, sizeof(finding.text), format, args);
	va_end(args);
	if (f->options.found)
		f->options.found(f->options.arg, &finding, true);
}

int fsck_lost_path(struct fsck *f, const struct uuid *segment, uint64_t offset,
		   char path[static DISK_PATH_MAX])
{
	char name[DISK_PATH_MAX], text[UUID_TEXT_LENGTH + 1];
	(void)snprintf(name, sizeof(name), "%s.%020" PRIu64, uuid_format(segment, text), offset);
	return lost_found_path(f->disk, name, path);
}

/* ---- An open part that is damaged in the middle --------------------------------------------- */

static int zero_entries(struct fsck *f, struct disk_file *file, uint32_t from_slot)
{
	uint8_t *zeros = calloc(1, ZERO_PIECE);
	int r = zeros ? 0 : -ENOMEM;

	for (unsigned copy = 0; copy < PART_TABLE_COPIES && r == 0; copy++) {
		uint64_t at = (uint64_t)from_slot * PART_ENTRY_SIZE;
		while (r == 0 && at < f->geometry.table_size) {
			uint64_t left = f->geometry.table_size - at;
			size_t size = left < ZERO_PIECE ? (size_t)left : ZERO_PIECE;
			r = disk_write(file, zeros, size,
				       part_table_offset(&f->geometry, copy) + at);
			at += size;
		}
	}
	free(zeros);
	return r == 0 ? disk_flush(file) : r;
}

/* For the end of a message that tells of bytes of SEGMENT which are given up. */
static const char *consequence(const struct fsck_segment *segment)
{
	return engine_class_is_tree((enum engine_class)segment->record.class)
		       ? " and ordinary files may lack changes that were synced"
		       : "";
}

/* The part ends where its bytes no longer verify. What lies behind is kept, as far as anybody knows of it. */
int fsck_cut_open_part(struct fsck *f, struct fsck_segment *segment)
{
	char path[DISK_PATH_MAX], lost[DISK_PATH_MAX], text[UUID_TEXT_LENGTH + 1];
	struct part_scan scan = {.geometry = f->geometry,
				 .segment = segment->record.uuid,
				 .start = segment->damaged_start,
				 .limit = UINT64_MAX};

	part_path(PART_DATA, &segment->record.uuid, segment->damaged_start, path);
	int r = disk_open(f->disk, path, DISK_WRITE, &scan.file);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	r = part_scan(&scan);
	/* What the check has found, of roots too, is no longer true: nothing is given up for it. */
	if (r == 0 && segment->refused && !scan.damaged)
		r = -EAGAIN;
	uint64_t at = scan.start + scan.length;
	if (r == 0 && (scan.damaged || segment->needed > at)) {
		uint64_t to = scan.later_end;
		if (segment->needed > scan.start + to)
			to = segment->needed - scan.start;
		/* Where no entry tells, all of it. */
		if (to <= scan.length || to > f->geometry.data_size)
			to = f->geometry.data_size;
		r = fsck_lost_path(f, &segment->record.uuid, at, lost);
		if (r == 0)
			r = lost_found_copy(f->disk, scan.file, scan.length, to, lost);
		if (r == 0)
			r = zero_entries(f, scan.file, scan.entries);
		if (r == 0)
			fsck_fixed(f,
				   "segment %s ends at byte %" PRIu64
				   " now; what was behind is in %s%s",
				   uuid_format(&segment->record.uuid, text), at, lost,
				   consequence(segment));
	}
	disk_close(scan.file);
	return r;
}

/* ---- Missing bytes -------------------------------------------------------------------------- */

static int move_part_away(struct fsck *f, const struct uuid *segment, uint64_t start)
{
	char path[DISK_PATH_MAX], lost[DISK_PATH_MAX], dir[DISK_PATH_MAX];

	part_path(PART_DATA, segment, start, path);
	int r = fsck_lost_path(f, segment, start, lost);
	if (r == 0)
		r = disk_rename(f->disk, path, lost);
	if (r == -ENOENT)
		r = 0;
	if (r == 0)
		r = disk_sync_dir(f->disk, LOST_FOUND);
	part_dir(PART_DATA, segment, dir);
	if (r == 0)
		r = disk_sync_dir(f->disk, dir);
	if (r < 0)
		return r;
	part_path(PART_TABLE, segment, start, path);
	(void)!disk_unlink(f->disk, path);
	part_path(PART_INDEX, segment, start, path);
	(void)!disk_unlink(f->disk, path);
	part_path(PART_NOTE, segment, start, path);
	(void)!disk_unlink(f->disk, path);
	return 0;
}

int fsck_move_parts(struct fsck *f, struct fsck_segment *segment, uint64_t from)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct part_list list;
	int r = part_list_load(f->disk, &segment->record.uuid, &list);

	if (r < 0)
		return r;
	for (size_t i = 0; i < list.count && r == 0; i++) {
		if (list.items[i].start < from)
			continue;
		r = move_part_away(f, &segment->record.uuid, list.items[i].start);
		if (r == 0)
			fsck_fixed(f, "segment %s: the part at byte %" PRIu64 " %s%s",
				   uuid_format(&segment->record.uuid, text), list.items[i].start,
				   list.items[i].data ? "is in " LOST_FOUND " now"
						      : "is given up: its file is not here",
				   consequence(segment));
	}
	part_list_done(&list);
	return r;
}

/* ---- The whole ------------------------------------------------------------------------------ */

static int repair_segment(struct fsck *f, struct fsck_segment *segment)
{
	bool changed = segment->damaged || segment->filled;
	int r = 0;

	if (segment->bad_tables)
		r = fsck_unseal_parts(f, segment, &changed);
	if (r == 0 && segment->damaged) {
		r = fsck_cut_open_part(f, segment);
		if (r == 0)
			r = fsck_move_parts(f, segment, segment->length);
	}
	if (changed) {
		/* Recovery goes through its parts again and says what it ends up with. */
		segment->record.flags &= (uint8_t)~CATALOGUE_BEGUN;
		segment->record.length = 0;
		segment->record.frames_next = 0;
		fsck_reopen(&segment->record);
		f->catalogue_changed = true;
	}
	return r;
}

static int repair_superblock(struct fsck *f, struct reterr *err)
{
	if (!f->superblock.bad_copies)
		return 0;
	int r = superblock_write(f->disk, &f->superblock, err);
	if (r == 0)
		fsck_fixed(f, "superblock: both copies are good again");
	return r;
}

static int repair_journal(struct fsck *f, struct reterr *err)
{
	if (!f->journal_damaged)
		return 0;
	int r = journal_repair(f->disk, &f->superblock.store, err);
	if (r == 0)
		fsck_fixed(
			f,
			"journal: holds what is before the damage; the whole of it is in " LOST_FOUND);
	return r;
}

/* What comes next is mended by what the others have become, without telling anybody again. */
static int check_again(struct fsck *f, struct reterr *err)
{
	struct fsck now = {.disk = f->disk};
	int r = fsck_check(&now, err);

	now.options = f->options;
	now.result = f->result;
	now.roots_damaged |= f->roots_damaged; /* which only a deep check may have seen */
	fsck_done(f);
	*f = now;
	return r;
}

int fsck_repair(struct fsck *f, struct reterr *err)
{
	int r = repair_superblock(f, err);

	if (r == 0)
		r = fsck_confirm_catalogue(f);
	if (r == 0 && f->catalogue_damaged) {
		r = fsck_repair_catalogue(f, err);
		if (r == 0)
			r = check_again(f, err);
	}
	if (r == 0)
		r = fsck_repair_root_log(f, err);
	for (size_t i = 0; i < f->segment_count && r == 0; i++)
		r = repair_segment(f, &f->segments[i]);
	if (r == 0)
		r = fsck_repair_catalogue(f, err);
	/* The repair of the log has called each root acknowledged. */
	uint64_t torn_root = f->torn_root;
	if (r == 0)
		r = check_again(f, err);
	f->torn_root = torn_root;
	if (r == 0 && !f->options.keep_root)
		r = fsck_repair_roots(f, err);
	if (r == 0)
		r = repair_journal(f, err);
	if (r == -EAGAIN)
		return reterr_set(err, r,
				  "the disk reads now what it could not read before: run it again");
	if (r < 0 && !(err && err->code))
		(void)reterr_set(err, r, "the repair cannot go on: %s", strerror(-r));
	return r;
}
