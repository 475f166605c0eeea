/*
 * Restores corrupt or missing data of a segment from its copies, a backup or the cloud.
 *
 *    corrupt chunk or commit      overwritten with bytes that match the local checksum
 *    missing or short sealed part rebuilt from chunks that match its table; a chunk that no copy has
 *                                 stays zero, and so fails its checksum
 *    missing part and table,      appended as an open part, which recovery seals. The last local bytes
 *    or missing tail              must match the copy, because the UUID may have been reused
 *
 * Nothing is discarded before every copy has answered: -EAGAIN aborts the repair.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "engine/fetch.h"
#include "engine/fsck/fsck.h"
#include "engine/meta/lost_found.h"
#include "engine/part/scan.h"

enum { COMPARE_SIZE = 64 << 10 };

#define NEW_PART_PATH "staging/part"

/* ---- Fetching -------------------------------------------------------------------------------- */

/* Maps the result of a fetch to 1 (fetched), 0 (no copy has it) or -EAGAIN (unreachable). */
static int fetched(struct fsck *f, int r, const struct reterr *why)
{
	if (r == 0 || r == -EBADMSG)
		return r == 0;
	if (r == -ENOMEM)
		return r;
	f->unreachable = *why;
	return -EAGAIN;
}

/* Without a checksum, only copies that verify their own data are read. Returns as fetched(). */
static int read_copies(struct fsck *f, const struct uuid *segment, uint8_t *data, size_t size,
		       uint64_t offset, const struct hash *checksum)
{
	const size_t count = checksum ? f->options.copy_count : f->options.copies_verified;
	const struct fetch copies = {f->options.copies, count, segment, checksum, NULL};
	struct reterr why = {0};

	return fetched(f, fetch_bytes(&copies, data, size, offset, &why), &why);
}

static bool has_copies(const struct fsck *f)
{
	return f->options.repair && f->options.copy_count > 0;
}

/* Whether data without a local checksum can be restored. */
static bool can_fill(const struct fsck *f)
{
	return f->options.repair && f->options.copies_verified > 0;
}

uint64_t fsck_known_length(const struct fsck *f, const struct uuid *segment)
{
	return f->options.known ? f->options.known(f->options.arg, segment) : 0;
}

/* ---- Corrupt data ---------------------------------------------------------------------------- */

static int overwrite(struct fsck *f, const struct uuid *segment, uint64_t start,
		     const uint8_t *data, size_t size, uint64_t at)
{
	struct disk_file *file;

	int r = part_file_open(f->disk, PART_DATA, segment, start, DISK_WRITE, &file);
	if (r < 0)
		return r;
	r = disk_write_flush(file, data, size, at);
	disk_close(file);
	return r;
}

int fsck_restore_page(struct fsck *f, const struct sealed_header *header, uint64_t at,
		      uint8_t *page, size_t size, const struct hash *wanted)
{
	if (!has_copies(f))
		return 0;
	int r = read_copies(f, &header->segment, page, size, header->start + at, wanted);
	/* An unreachable copy does not abort the repair here: the chunk is left as it is. */
	f->unreachable = (struct reterr){0};
	if (r != 1)
		return 0;
	r = overwrite(f, &header->segment, header->start, page, size, at);
	return r < 0 ? r : 1;
}

/* Saves the corrupt commit in lost+found/, because it was once acknowledged. */
static int keep_commit(struct fsck *f, const struct part_scan *scan, const struct part_entry *entry)
{
	char lost[DISK_PATH_MAX];
	uint64_t at = entry->offset - scan->start;

	int r = fsck_lost_path(f, &scan->segment, entry->offset, lost);
	return r < 0 ? r : lost_found_copy(f->disk, scan->file, at, at + entry->length, lost);
}

static int restore_commit(void *arg, const struct part_scan *scan, const struct part_entry *entry)
{
	struct fsck *f = arg;
	char text[UUID_TEXT_LENGTH + 1];
	uint8_t *data = malloc(entry->length);

	int r = data ? read_copies(f, &scan->segment, data, entry->length, entry->offset,
				   &entry->hash)
		     : -ENOMEM;
	if (r == 1) {
		r = keep_commit(f, scan, entry);
		if (r == 0)
			r = overwrite(f, &scan->segment, scan->start, data, entry->length,
				      entry->offset - scan->start);
		r = r < 0 ? r : 1;
	}
	free(data);
	if (r != 1)
		return r;
	f->result.problems++;
	fsck_fixed(f,
		   "segment %s: bytes %" PRIu64 " to %" PRIu64
		   ", which did not match their checksum, were restored from a copy",
		   uuid_format(&scan->segment, text), entry->offset, entry->offset + entry->length);
	return 1;
}

int fsck_restore_open(struct fsck *f, struct part_scan *scan)
{
	if (!has_copies(f) || !scan->damaged)
		return 0;
	scan->repair = restore_commit;
	scan->repair_arg = f;
	return part_scan(scan);
}

/* ---- A missing or short sealed part ---------------------------------------------------------- */

/* Creates the directory of SEGMENT's parts, in case it was lost with them. */
static int make_dir(struct fsck *f, const struct uuid *segment, char dir[static DISK_PATH_MAX])
{
	part_dir(PART_DATA, segment, dir);
	int r = disk_mkdir(f->disk, dir);
	return r == 0 || r == -EEXIST ? disk_sync_dir(f->disk, "segments") : r;
}

/* Opens the part's file, creating it if it is missing. */
static int open_short(struct fsck *f, const struct sealed_header *h, struct disk_file **ret)
{
	char path[DISK_PATH_MAX], dir[DISK_PATH_MAX];

	part_path(PART_DATA, &h->segment, h->start, path);
	int r = disk_open(f->disk, path, DISK_WRITE, ret);
	if (r != -ENOENT)
		return r;
	r = make_dir(f, &h->segment, dir);
	if (r == 0)
		r = disk_open(f->disk, path, DISK_WRITE | DISK_CREATE, ret);
	return r == 0 ? disk_sync_dir(f->disk, dir) : r;
}

/* Fetches the chunks beyond the first HAVE bytes. Counts the fetched and the unavailable ones. */
static int fetch_chunks(struct fsck *f, const struct sealed_header *h, const uint8_t *sums,
			uint64_t have, uint64_t *ret_received, uint64_t *ret_lacking)
{
	struct disk_file *file = NULL;
	uint8_t *page = malloc(PART_PAGE_SIZE);
	int r = page ? 0 : -ENOMEM;

	for (uint64_t i = have / PART_PAGE_SIZE; i < h->page_count && r == 0; i++) {
		uint64_t at = i * PART_PAGE_SIZE;
		size_t size = h->length - at < PART_PAGE_SIZE ? (size_t)(h->length - at)
							      : PART_PAGE_SIZE;
		struct hash wanted;
		memcpy(wanted.bytes, sums + i * HASH_SIZE, HASH_SIZE);
		r = read_copies(f, &h->segment, page, size, h->start + at, &wanted);
		*ret_received += r == 1;
		*ret_lacking += r == 0;
		if (r == 1)
			r = file ? 0 : open_short(f, h, &file);
		else
			continue;
		if (r == 0)
			r = disk_write(file, page, size, at);
	}
	if (r == 0 && file)
		r = disk_truncate(file, h->length);
	if (r == 0 && file)
		r = disk_flush(file);
	disk_close(file);
	free(page);
	return r;
}

/* Removes a partly restored part, so that it counts as evicted again. */
static int drop_part(struct fsck *f, const struct uuid *segment, uint64_t start)
{
	char path[DISK_PATH_MAX];

	part_path(PART_DATA, segment, start, path);
	return disk_unlink(f->disk, path);
}

int fsck_fill_sealed(struct fsck *f, const struct uuid *segment, uint64_t start, bool whole)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct sealed_header h;
	uint64_t have = 0, received = 0, lacking = 0;
	void *table;

	if (!has_copies(f) || sealed_load_table(f->disk, segment, start, NULL, &h, &table) < 0)
		return 0;
	int r = part_file_size(f->disk, segment, start, &have);
	if (r == -ENOENT)
		r = 0;
	if (r == 0 && have < h.length)
		r = fetch_chunks(f, &h, (const uint8_t *)table + SEALED_HEADER_SIZE, have,
				 &received, &lacking);
	free(table);
	if (r == 0 && received > 0 && lacking > 0 && whole)
		return drop_part(f, segment, start);
	if (r < 0 || received == 0)
		return r;
	f->result.problems++;
	fsck_fixed(f,
		   "segment %s: the part at byte %" PRIu64 ", which was missing or too short, was "
		   "restored from a copy%s",
		   uuid_format(segment, text), start,
		   lacking ? ", except for chunks that no copy has: reading them fails" : "");
	/* A deep check counts the missing chunks itself. */
	f->result.unmended += lacking && !f->options.deep;
	return 1;
}

/* ---- Parts without checksums, and the end of a segment -------------------------------------- */

/* Returns 1 if a copy matches the last local bytes of SEGMENT and is longer; else 0 or -EAGAIN. */
static int copy_continues(struct fsck *f, const struct fsck_segment *segment)
{
	uint64_t size = segment->length < COMPARE_SIZE ? segment->length : COMPARE_SIZE;
	uint64_t from = segment->length - size;
	size_t here = 0;
	uint8_t *bytes = malloc(2 * COMPARE_SIZE + 1);

	int r = bytes ? part_list_read(f->disk, &segment->record.uuid, from, bytes, (size_t)size,
				       &here)
		      : -ENOMEM;
	/* One extra byte proves that the copy is longer. */
	if (r == 0)
		r = read_copies(f, &segment->record.uuid, bytes + COMPARE_SIZE, (size_t)size + 1,
				from, NULL);
	/* Evicted bytes cannot be compared. */
	bool same = r == 1 && (here < size || memcmp(bytes, bytes + COMPARE_SIZE, size) == 0);
	free(bytes);
	return r < 0 ? r : same;
}

struct new_part {
	struct disk_file *file;
	uint64_t start, end; /* in the segment */
	int error;           /* of the last write */
};

static int write_piece(void *arg, struct slice bytes)
{
	struct new_part *part = arg;
	return part->error =
		       disk_write(part->file, bytes.data, bytes.size, part->end - part->start);
}

/* Writes what the copies have of [START, TO) to FILE, and stores its size in RET. */
static int copy_in(struct fsck *f, const struct uuid *segment, struct disk_file *file,
		   uint64_t start, uint64_t to, uint64_t *ret)
{
	const struct fetch copies = {f->options.copies, f->options.copies_verified, segment, NULL,
				     NULL};
	struct new_part part = {.file = file, .start = start, .end = start};
	struct reterr why = {0};

	int r = fetch_range(&copies, &part.end, to, write_piece, &part, &why);
	r = part.error ? part.error : fetched(f, r, &why);
	*ret = part.end - start;
	return r < 0 ? r : 0;
}

/* Renames the complete part from the staging directory into its segment. */
static int name_part(struct fsck *f, const struct uuid *segment, uint64_t start)
{
	char path[DISK_PATH_MAX], dir[DISK_PATH_MAX];

	part_path(PART_DATA, segment, start, path);
	int r = make_dir(f, segment, dir);
	if (r == 0)
		r = disk_rename(f->disk, NEW_PART_PATH, path);
	return r == 0 ? disk_sync_dir(f->disk, dir) : r;
}

static int add_part(struct fsck *f, const struct uuid *segment, uint64_t start, uint64_t to,
		    uint64_t *ret)
{
	struct disk_file *file;

	int r = disk_open(f->disk, NEW_PART_PATH, DISK_WRITE | DISK_CREATE | DISK_REPLACE, &file);
	if (r < 0)
		return r;
	r = copy_in(f, segment, file, start, to, ret);
	if (r == 0 && *ret > 0)
		r = fsck_write_entries(f, file, segment, start, *ret);
	disk_close(file);
	if (r == 0 && *ret > 0)
		r = name_part(f, segment, start);
	(void)!disk_unlink(f->disk, NEW_PART_PATH); /* unless it was renamed */
	return r;
}

int fsck_pass_damage(struct fsck *f, struct fsck_segment *segment, uint64_t to)
{
	/* Only an open part can be continued: later parts may follow a missing one. */
	if (!can_fill(f) || !segment->damaged || !segment->open || segment->length >= to)
		return 0;
	int r = copy_continues(f, segment);
	if (r <= 0)
		return r;
	r = fsck_truncate_open_part(f, segment, true);
	segment->damaged = r < 0;
	segment->filled = true;
	return r;
}

int fsck_fill(struct fsck *f, struct fsck_segment *segment, uint64_t to)
{
	char text[UUID_TEXT_LENGTH + 1];
	const uint64_t from = segment->length;
	uint64_t received = 1;

	if (!can_fill(f) || from >= to)
		return 0;
	int r = fsck_pass_damage(f, segment, to);
	if (r == 0)
		r = segment->damaged ? 0 : copy_continues(f, segment);
	if (r <= 0)
		return r;
	for (r = 0; r == 0 && received > 0 && segment->length < to;) {
		uint64_t capacity = f->geometry.data_size, left = to - segment->length;
		r = add_part(f, &segment->record.uuid, segment->length,
			     segment->length + (left < capacity ? left : capacity), &received);
		if (r == 0)
			segment->length += received;
	}
	if (segment->length == from)
		return r;
	segment->filled = true;
	f->result.problems++;
	fsck_fixed(f,
		   "segment %s: bytes %" PRIu64 " to %" PRIu64
		   ", which were missing here, were restored from a copy",
		   uuid_format(&segment->record.uuid, text), from, segment->length);
	return r;
}
