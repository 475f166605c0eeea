/* Truncates a segment during a repair. The removed data is kept in lost+found/. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/fsck/fsck.h"
#include "engine/meta/lost_found.h"
#include "engine/part/list.h"
#include "engine/part/scan.h"

enum { ZERO_PIECE = 1 << 20 };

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

/*
 * The possible effect on files of truncating SEGMENT, as the end of a message. Only the tree knows
 * whether the data was live.
 */
static const char *consequence(const struct fsck_segment *segment)
{
	switch (segment->record.class) {
	case ENGINE_CLASS_TREE_LOG:
		return " and files may lack changes that were synced";
	case ENGINE_CLASS_TREE_DATA:
		return " and files may lack changes that were synced, or have bytes that cannot be read";
	case ENGINE_CLASS_TREE_RUN:
		return " and, if the metadata still needs that segment, files may be older than they were, or missing";
	default:
		return "";
	}
}

int fsck_truncate_open_part(struct fsck *f, struct fsck_segment *segment, bool copy_goes_on)
{
	const char *harm = consequence(segment);
	char lost[DISK_PATH_MAX], text[UUID_TEXT_LENGTH + 1];
	struct part_scan scan = {.geometry = f->geometry,
				 .segment = segment->record.uuid,
				 .start = segment->damaged_start,
				 .limit = UINT64_MAX};

	int r = part_file_open(f->disk, PART_DATA, &segment->record.uuid, segment->damaged_start,
			       DISK_WRITE, &scan.file);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	r = part_scan(&scan);
	/* The read error was transient, so the findings are void. Discard nothing. */
	if (r == 0 && segment->refused && !scan.damaged)
		r = -EAGAIN;
	uint64_t at = scan.start + scan.length;
	if (r == 0 && (scan.damaged || segment->needed > at)) {
		uint64_t to = scan.later_end;
		if (segment->needed > scan.start + to)
			to = segment->needed - scan.start;
		/* If no table entry gives the end, save the whole rest. */
		if (to <= scan.length || to > f->geometry.data_size)
			to = f->geometry.data_size;
		r = fsck_lost_path(f, &segment->record.uuid, at, lost);
		if (r == 0)
			r = lost_found_copy(f->disk, scan.file, scan.length, to, lost);
		if (r == 0)
			r = zero_entries(f, scan.file, scan.entries);
		if (r == 0)
			fsck_fixed(
				f, "segment %s ends at byte %" PRIu64 " now; the rest is in %s%s%s",
				uuid_format(&segment->record.uuid, text), at, lost, harm,
				*harm && copy_goes_on ? ", unless a copy restores all those bytes"
						      : "");
	}
	disk_close(scan.file);
	return r;
}

/* ---- Missing bytes -------------------------------------------------------------------------- */

static int move_to_lost_found(struct fsck *f, const struct uuid *segment, uint64_t start)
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
	for (enum part_file file = PART_TABLE; file <= PART_BLOCK_SUMS; file++) {
		part_path(file, segment, start, path);
		(void)!disk_unlink(f->disk, path);
	}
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
		r = move_to_lost_found(f, &segment->record.uuid, list.items[i].start);
		if (r == 0)
			fsck_fixed(f, "segment %s: the part at byte %" PRIu64 " %s%s",
				   uuid_format(&segment->record.uuid, text), list.items[i].start,
				   list.items[i].data ? "was moved to " LOST_FOUND
						      : "is discarded: its file is missing",
				   consequence(segment));
	}
	part_list_done(&list);
	return r;
}
