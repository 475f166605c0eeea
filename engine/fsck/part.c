/*
 * Checks one part: the table, index and (with DEEP) data of a sealed one, or an open one's commits.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "engine/fetch.h"
#include "engine/fsck/fsck.h"
#include "engine/part/scan.h"
#include "engine/part/sealed.h"
#include "engine/part/wal.h"

/* Returns 1 if the chunk was read, 0 if it is evicted and there is no reader, or an error. */
static int read_page(struct fsck *f, const struct sealed *sealed, uint64_t at, uint8_t *page,
		     size_t size)
{
	const struct sealed_header *h = &sealed->header;
	const struct fetch cloud = {&f->options.reader, 1, &h->segment, NULL, NULL};
	int r;

	if (sealed->data)
		r = disk_read_full(sealed->data, page, size, at);
	else if (at >= sealed->local_from)
		r = disk_read_full(sealed->marker, page, size, at - sealed->local_from);
	else if (f->options.reader)
		r = fetch_bytes(&cloud, page, size, h->start + at, NULL);
	else
		return 0;
	return r < 0 ? r : 1;
}

/*
 * Reports a corrupt or, without READ, unreadable chunk, and tries to restore it. PAGE is scratch.
 */
static void damaged_page(struct fsck *f, const struct sealed *sealed, uint64_t at, uint8_t *page,
			 size_t size, bool read, const struct hash *wanted)
{
	const struct sealed_header *h = &sealed->header;
	const uint64_t from = h->start + at;
	char text[UUID_TEXT_LENGTH + 1];

	int restored = sealed->data ? fsck_restore_page(f, h, at, page, size, wanted) : 0;
	fsck_damage(f, "segment %s: bytes %" PRIu64 " to %" PRIu64 " %s%s%s%s",
		    uuid_format(&h->segment, text), from, from + size,
		    read ? "do not match their checksum" : "cannot be read",
		    sealed->data ? "" : " in the bucket",
		    restored < 0 ? "; a copy has them, but they cannot be written here: " : "",
		    restored < 0 ? strerror(-restored) : "");
	f->result.pages_damaged += sealed->data != NULL;
	if (restored <= 0 && sealed->data && f->options.damaged)
		f->options.damaged(f->options.arg, &h->segment, from, from + size);
	if (restored > 0)
		fsck_fixed(f,
			   "segment %s: bytes %" PRIu64 " to %" PRIu64 " were restored from a copy",
			   text, from, from + size);
}

/* Verifies every checksum chunk of a sealed part. */
static int check_pages(struct fsck *f, const struct sealed *sealed)
{
	const struct sealed_header *h = &sealed->header;
	uint8_t *page = malloc(PART_PAGE_SIZE);
	int r = page ? 0 : -ENOMEM;

	for (uint64_t i = 0; i < h->page_count && r == 0; i++) {
		uint64_t at = i * PART_PAGE_SIZE;
		size_t size = h->length - at < PART_PAGE_SIZE ? (size_t)(h->length - at)
							      : PART_PAGE_SIZE;
		struct hash wanted, got;

		int read = read_page(f, sealed, at, page, size);
		r = sealed_page_checksum(sealed, i, &wanted);
		fsck_progress(f, size);
		if (read == 0)
			f->result.bytes_unverified += size;
		if (r < 0 || read == 0)
			continue;
		got = hash_of(page, size);
		if (read == 1 && hash_equal(&got, &wanted)) {
			f->result.bytes_verified += size;
			continue;
		}
		damaged_page(f, sealed, at, page, size, read == 1, &wanted);
	}
	free(page);
	return r;
}

int fsck_check_sealed(struct fsck *f, struct fsck_segment *segment, uint64_t start,
		      uint64_t *ret_end, struct reterr *finding)
{
	struct sealed *sealed;

	int r = sealed_open(f->disk, &segment->record.uuid, start, true, finding, &sealed);
	if (r == -ENOENT)
		return 0;
	if (r < 0)
		return fsck_classify_error(f->disk, &segment->record.uuid, start, r);
	f->result.parts++;
	f->result.parts_remote += sealed->data == NULL;
	f->result.bytes_remote += sealed->local_from;
	f->result.frames += sealed->header.frame_count;
	*ret_end = start + sealed->header.length;
	if (f->options.deep)
		r = check_pages(f, sealed);
	sealed_close(sealed);
	return r < 0 ? r : 1;
}

/*
 * Measures the unacknowledged data after the last commit. It need not have a table entry, but it
 * lies within WAL_PENDING_MAX.
 */
static int torn_bytes(const struct part_scan *scan, uint64_t *ret)
{
	enum { PIECE = 64 << 10 };
	uint8_t *piece = malloc(PIECE);
	uint64_t end = scan->length + WAL_PENDING_MAX;
	int r = piece ? 0 : -ENOMEM;

	*ret = 0;
	if (end > scan->geometry.data_size)
		end = scan->geometry.data_size;
	for (uint64_t at = scan->length; r == 0 && at < end; at += PIECE) {
		size_t want = end - at < PIECE ? (size_t)(end - at) : PIECE, got;
		r = disk_read_around(scan->file, piece, want, at, &got, NULL);
		if (r < 0 || got == 0)
			break;
		if (piece[0] == 0 && memcmp(piece, piece + 1, got - 1) == 0)
			continue; /* all zeros, the common case */
		while (got && piece[got - 1] == 0)
			got--;
		if (got)
			*ret = at + got - scan->length;
	}
	free(piece);
	return r;
}

int fsck_check_open(struct fsck *f, struct fsck_segment *segment, uint64_t start, uint64_t limit,
		    uint64_t *ret_end)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct part_scan scan = {.geometry = f->geometry,
				 .segment = segment->record.uuid,
				 .start = start,
				 .limit = limit};
	uint64_t torn = 0;

	int r = part_file_open(f->disk, PART_DATA, &segment->record.uuid, start,
			       DISK_READ | DISK_READ_ONCE, &scan.file);
	if (r == 0)
		r = part_scan(&scan);
	if (r == 0)
		r = fsck_restore_open(f, &scan);
	if (r == 0 && limit == UINT64_MAX && !scan.damaged)
		r = torn_bytes(&scan, &torn);
	disk_close(scan.file);
	if (r < 0)
		return r;
	fsck_progress(f, scan.length);
	f->result.parts++;
	f->result.bytes_verified += scan.length;
	*ret_end = start + scan.length;
	segment->open = true;
	segment->open_start = start;
	segment->torn = torn;
	if (scan.copy_damaged)
		fsck_damage(f,
			    "segment %s: a copy of the commit table of the part at byte %" PRIu64
			    " is damaged; the other one is used",
			    uuid_format(&segment->record.uuid, text), start);
	if (!scan.damaged)
		return 0;
	segment->damaged = true;
	segment->refused = scan.unreadable;
	segment->damaged_start = start;
	fsck_damage(f, "segment %s: damage at byte %" PRIu64 ": %s",
		    uuid_format(&segment->record.uuid, text), *ret_end,
		    scan.unreadable ? "the disk cannot read what follows"
				    : "acknowledged bytes do not match their checksum");
	return 0;
}
