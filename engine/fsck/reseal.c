/*
 * Detects and repairs a sealed part whose checksum table or frame index is corrupt or missing. The
 * part gets a commit table, which makes it an open part, and recovery seals it again. A part with a
 * corrupt chunk stays as it is, until that chunk is restored or given up (part.c).
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "engine/fsck/fsck.h"
#include "engine/part/list.h"
#include "engine/part/sealed.h"

constexpr int RESEAL_ENTRY = 1 << 20;

static bool is_refused(struct disk *disk, enum part_file which, const struct uuid *segment,
		       uint64_t start)
{
	struct disk_file *file;
	uint8_t block[DISK_BLOCK_SIZE];
	bool refused = false;
	size_t got = sizeof(block);

	if (part_file_open(disk, which, segment, start, DISK_READ, &file) < 0)
		return false;
	for (uint64_t at = 0; got == sizeof(block) && !refused; at += sizeof(block))
		if (disk_read_around(file, block, sizeof(block), at, &got, &refused) < 0)
			break;
	disk_close(file);
	return refused;
}

int fsck_classify_error(struct disk *disk, const struct uuid *segment, uint64_t start, int r)
{
	bool damaged = r == -EIO && (is_refused(disk, PART_TABLE, segment, start) ||
				     is_refused(disk, PART_INDEX, segment, start));
	return damaged ? -EBADMSG : r;
}

/* The catalogue may lag. But sealing trims the file to its data, and an open part is larger. */
int fsck_was_sealed(struct fsck *f, const struct fsck_segment *segment,
		    const struct part_found *found)
{
	uint64_t size;

	if (segment->record.state == CATALOGUE_SEALED || found->has_marker)
		return 1;
	int r = part_file_size(f->disk, &segment->record.uuid, found->start, &size);
	return r < 0 ? r : size > 0 && size <= f->geometry.data_size;
}

struct reseal {
	struct fsck *f;
	struct uuid segment;
	uint64_t start;
	uint64_t length;
	struct disk_file *file;
	uint8_t *piece;
};

/* Reads N bytes into PIECE. A read error becomes -EBADMSG, which leaves the part untouched. */
static int read_sealed(struct reseal *reseal, size_t n, uint64_t at)
{
	int r = disk_read_full(reseal->file, reseal->piece, n, at);
	return r == -EIO ? -EBADMSG : r;
}

/* Verifies the data against the part's checksum table, if that table is intact. */
static int verify_by_table(struct reseal *reseal, bool *ret_has_table)
{
	struct sealed_header h;
	void *table;

	int r = sealed_load_table(reseal->f->disk, &reseal->segment, reseal->start, nullptr, &h,
				  &table);
	*ret_has_table = r == 0;
	r = fsck_classify_error(reseal->f->disk, &reseal->segment, reseal->start, r);
	if (r < 0)
		return r == -ENOENT || r == -EBADMSG ? 0 : r;
	reseal->length = h.length;
	const uint8_t *sums = (const uint8_t *)table + SEALED_HEADER_SIZE;
	for (uint32_t i = 0; i < h.page_count && r == 0; i++) {
		uint64_t at = (uint64_t)i * PART_PAGE_SIZE;
		size_t n = h.length - at < PART_PAGE_SIZE ? (size_t)(h.length - at)
							  : PART_PAGE_SIZE;
		if (segment_ranges_cover(
			    &reseal->f->damage.lost,
			    &(struct segment_range){h.segment, h.start + at, h.start + at + n}))
			continue;
		r = read_sealed(reseal, n, at);
		struct hash sum = hash_of(reseal->piece, n);
		if (r == 0 && memcmp(sum.bytes, sums + (size_t)i * HASH_SIZE, HASH_SIZE) != 0)
			r = -EBADMSG;
	}
	free(table);
	return r;
}

/* Writes both copies of a commit table that covers the data as it is. */
static int write_entries(struct reseal *reseal)
{
	const struct part_geometry *g = &reseal->f->geometry;
	CLEANUP(buf_done) struct buf table = {.max = (size_t)g->table_size};
	uint64_t tag = part_tag(&reseal->segment, reseal->start);
	int r = 0;

	for (uint64_t at = 0, slot = 0; at < reseal->length && r == 0; slot++) {
		uint8_t bytes[PART_ENTRY_SIZE];
		size_t n = reseal->length - at < RESEAL_ENTRY ? (size_t)(reseal->length - at)
							      : RESEAL_ENTRY;
		r = read_sealed(reseal, n, at);
		if (r < 0)
			break;
		struct part_entry entry = {.offset = reseal->start + at,
					   .length = (uint32_t)n,
					   .sequence = slot + 1,
					   .hash = hash_of(reseal->piece, n)};
		part_entry_store(bytes, &entry, tag);
		r = buf_append(&table, bytes, sizeof(bytes));
		at += n;
	}
	if (r == 0)
		r = buf_append_zeros(&table, (size_t)g->table_size - table.size);
	/* In sequence, so that the first copy is complete if the second exists. */
	for (unsigned copy = 0; copy < PART_TABLE_COPIES && r == 0; copy++) {
		r = disk_write(reseal->file, table.data, table.size, part_table_offset(g, copy));
		if (r == 0)
			r = disk_flush(reseal->file);
	}
	return r;
}

int fsck_write_entries(struct fsck *f, struct disk_file *file, const struct uuid *segment,
		       uint64_t start, uint64_t length)
{
	struct reseal reseal = {.f = f,
				.segment = *segment,
				.start = start,
				.length = length,
				.file = file,
				.piece = malloc(RESEAL_ENTRY)};

	int r = reseal.piece ? write_entries(&reseal) : -ENOMEM;
	free(reseal.piece);
	return r;
}

/* Whether the part has a commit table already, by which the check has verified it. */
static int has_entries(struct reseal *reseal, bool *ret)
{
	uint64_t size;
	int r = disk_size(reseal->file, &size);
	*ret = r == 0 && size >= part_table_offset(&reseal->f->geometry, PART_TABLE_COPIES);
	return r;
}

static int drop_table(struct reseal *reseal)
{
	char path[DISK_PATH_MAX];

	/* The part was evicted, and has been fetched again. */
	part_path(PART_MARKER, &reseal->segment, reseal->start, path);
	int r = disk_unlink(reseal->f->disk, path);
	part_path(PART_TABLE, &reseal->segment, reseal->start, path);
	if (r == 0 || r == -ENOENT)
		r = disk_unlink(reseal->f->disk, path);
	if (r == -ENOENT)
		r = 0;
	part_dir(PART_TABLE, &reseal->segment, path);
	if (r == 0)
		r = disk_sync_dir(reseal->f->disk, path);
	return r == -ENOENT ? 0 : r;
}

/* Sets RET if recovery must seal the part again. Leaves it unchanged if no repair is possible. */
static int unseal_part(struct fsck *f, struct fsck_segment *segment, uint64_t start,
		       uint64_t length, bool *ret)
{
	const struct segment_range range = {segment->record.uuid, start, start + length};
	char text[UUID_TEXT_LENGTH + 1];
	struct reseal reseal = {
		.f = f, .segment = segment->record.uuid, .start = start, .length = length};
	bool has_table = false, is_open = false;

	int r = part_file_open(f->disk, PART_DATA, &reseal.segment, start, DISK_WRITE,
			       &reseal.file);
	if (r < 0)
		return r == -ENOENT ? 0 : r; /* the part itself is missing: nothing to seal */
	reseal.piece = malloc(RESEAL_ENTRY);
	if (!reseal.piece)
		r = -ENOMEM;
	if (r == 0)
		r = verify_by_table(&reseal, &has_table);
	if (r == 0 && !has_table)
		r = has_entries(&reseal, &is_open);
	if (r == 0 && !has_table && !is_open &&
	    (segment->unreadable || segment_ranges_find(&f->damage.corrupt, &range, nullptr)))
		r = -EBADMSG;
	if (r == 0 && !is_open)
		r = write_entries(&reseal);
	if (r == 0)
		r = drop_table(&reseal);
	*ret |= r == 0;
	if (r == 0)
		fsck_fixed(f,
			   "segment %s: the part at byte %" PRIu64
			   " is sealed again at the next open",
			   uuid_format(&reseal.segment, text), start);
	free(reseal.piece);
	disk_close(reseal.file);
	/* The corrupt chunk was reported. Keep the table, which is what detects it. */
	return r == -EBADMSG || r == -ENODATA ? 0 : r;
}

int fsck_unseal_parts(struct fsck *f, struct fsck_segment *segment, bool *ret_any)
{
	struct part_list list;
	int r = part_list_load(f->disk, &segment->record.uuid, &list);

	if (r < 0)
		return r;
	for (size_t i = 0; i < list.count && r == 0; i++) {
		uint64_t start = list.items[i].start;
		uint64_t end = i + 1 < list.count ? list.items[i + 1].start : segment->length;
		struct sealed *sealed;
		int judged =
			sealed_open(f->disk, &segment->record.uuid, start, false, nullptr, &sealed);
		if (judged == 0)
			sealed_close(sealed);
		judged = fsck_classify_error(f->disk, &segment->record.uuid, start, judged);
		int gone = judged == -ENOENT ? fsck_was_sealed(f, segment, &list.items[i]) : 0;
		if (gone < 0)
			r = gone;
		else if ((judged == -EBADMSG || gone) && end > start)
			r = unseal_part(f, segment, start, end - start, ret_any);
	}
	part_list_done(&list);
	return r;
}
