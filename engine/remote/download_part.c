/*
 * Downloads the start of an absent part into a sealed one. The steps, and the state after a crash:
 *
 *   1. delete leftovers, and create the part's file   it has no table, and is ignored
 *   2. fetch, write and flush its bytes               the same
 *   3. seal it (seal.c)                               it is local, once its table has its name
 *
 * Steps 1 and 3 own SEALING, which excludes the segment's removal. Step 2 waits for the remote, and
 * owns nothing; its reference to the absent part prevents shedding.
 */
#include <errno.h>
#include <stdlib.h>

#include "engine/download.h"
#include "engine/part/block_sums.h"
#include "engine/part/inherited_list.h"
#include "engine/remote/inherited_parts.h"
#include "engine/tier.h"

enum {
	PART_SIZE = 64 << 20,
	DISK_SHARE = 256, /* bounds a part, since stores on one disk all see the same free space */
};

struct part_download {
	struct engine_segment *segment;
	struct part *absent, *before; /* referenced; BEFORE may be NULL */
	uint64_t end;
	struct disk_file *file;
	struct part_checksums *sums;
	struct frame_scan frames; /* at the start of the part */
	struct reterr *err;
};

static void part_download_done(struct part_download *download)
{
	disk_close(download->file);
	part_checksums_free(download->sums);
	part_unref(download->absent);
	part_unref(download->before);
}

static uint64_t smaller(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

uint64_t engine_download_pending(struct engine *e, struct engine_segment *segment)
{
	if (!segment->inherited || segment->class == ENGINE_CLASS_TREE_RUN)
		return 0;
	segment_lock(segment);
	const bool shed = segment->flags & CATALOGUE_REMOTE;
	segment_unlock(segment);
	return shed || !engine_needs_remote(e, segment) ? 0
							: engine_bytes_in(segment, ENGINE_ABSENT);
}

/* Chooses the range. It ends with a block or with the absent part, so that no block is needed twice. */
static int choose(struct part_download *download)
{
	struct engine_segment *segment = download->segment;
	struct engine *e = segment_engine(segment);
	const uint64_t block = e->superblock.block_size;
	uint64_t total = 0;

	segment_lock(segment);
	for (size_t i = 0; i < segment->part_count && !download->absent; i++) {
		if (segment->parts[i]->location != ENGINE_ABSENT ||
		    segment->flags & CATALOGUE_REMOTE)
			continue;
		part_ref(download->absent = segment->parts[i]);
		if (i > 0)
			part_ref(download->before = segment->parts[i - 1]);
	}
	segment_unlock(segment);
	if (!download->absent)
		return -ENOENT;
	const uint64_t room = limit_download_room(e, &total), start = download->absent->start;
	const uint64_t size = smaller(smaller(PART_SIZE, e->geometry.data_size),
				      smaller(limit_part_size(e), total / DISK_SHARE));
	const uint64_t end = start + (size > block ? size : block);
	download->end = smaller(end - end % block, download->absent->end);
	return download->end - start > room ? -ENOSPC : 0;
}

/* The checksums of MiBs and the frames continue from the part before. */
static int continue_before(struct part_download *download)
{
	struct engine_segment *segment = download->segment;
	struct engine *e = segment_engine(segment);
	const uint64_t start = download->absent->start;
	struct reterr why = {0};
	struct sealed *sealed;
	uint8_t *head = NULL;

	int r = segment_read_head(segment, start, &head, download->err);
	if (r == 0)
		r = part_checksums_new(start, e->geometry.data_size, head, &download->sums);
	free(head);
	if (r == 0 && engine_class_is_tree(segment->class))
		r = part_checksums_add_blocks(download->sums);
	if (r < 0 || !download->before)
		return r;
	r = part_acquire_sealed(e, &segment->uuid, download->before, &why, &sealed);
	if (r == -EBADMSG || r == -EIO) /* the next attempt begins with that part */
		(void)!inherited_parts_bypass(segment, &download->before, &why);
	if (r < 0)
		return reterr_set(download->err, r, "%s", why.text);
	r = segment_frames_behind(segment, sealed, start, &download->frames, download->err);
	part_release_sealed(e, download->before, sealed);
	return r;
}

static int probe_remote(const struct part_download *download, struct remote_reader *from,
			uint64_t at, uint64_t end)
{
	uint8_t *piece = malloc(APPEND_PIECE_MAX);
	int r = piece ? 0 : -ENOMEM;

	for (; r >= 0 && at < end; at += APPEND_PIECE_MAX)
		r = remote_read(from, download->segment, piece,
				(size_t)smaller(APPEND_PIECE_MAX, end - at), at, download->err);
	free(piece);
	return r < 0 ? r : 0;
}

/*
 * A file without a valid table may hold the last copy, whether it has lost the table or its download
 * was interrupted. It is left to fsck unless FROM has all its bytes.
 */
static int check_replaceable(const struct part_download *download, struct remote_reader *from)
{
	CLEANUP(part_list_done) struct part_list list = {0};
	const struct uuid *uuid = &download->segment->uuid;
	struct disk *disk = segment_engine(download->segment)->disk;

	int r = part_list_load(disk, uuid, &list);
	for (size_t i = 0; r == 0 && i < list.count && list.items[i].start < download->end; i++) {
		const struct part_found *found = &list.items[i];
		uint64_t size = 0;

		if (found->start < download->absent->start || !found->data)
			continue;
		r = part_file_size(disk, uuid, found->start, &size);
		if (r == 0)
			r = probe_remote(download, from, found->start,
					 smaller(found->start + size, download->absent->end));
	}
	return r;
}

static int clear_files(void *arg)
{
	const struct part_download *download = arg;

	return inherited_list_clear(segment_engine(download->segment)->disk,
				    &download->segment->uuid, download->absent->start,
				    download->end);
}

static int create_file(void *arg)
{
	struct part_download *download = arg;
	const struct uuid *uuid = &download->segment->uuid;
	struct disk *disk = segment_engine(download->segment)->disk;
	char dir[DISK_PATH_MAX];

	part_dir(PART_DATA, uuid, dir);
	int r = disk_mkdir(disk, dir);
	if (r == -EEXIST || r == 0)
		r = clear_files(download);
	if (r == 0)
		r = part_file_open(disk, PART_DATA, uuid, download->absent->start,
				   DISK_WRITE | DISK_CREATE, &download->file);
	if (r == 0)
		r = disk_sync_dir(disk, dir);
	return r < 0 ? r : disk_sync_dir(disk, "segments");
}

static bool is_removed(struct engine_segment *segment)
{
	segment_lock(segment);
	const bool removed = segment_is_removed(segment);
	segment_unlock(segment);
	return removed;
}

/* Returns the disk's error. One of FROM, in RET_FETCHED, only ends the part early. */
static int copy(struct part_download *download, struct remote_reader *from, int *ret_fetched)
{
	struct engine_segment *segment = download->segment;
	const uint64_t block = segment_engine(segment)->superblock.block_size;
	uint8_t *piece = malloc(APPEND_PIECE_MAX);
	uint64_t at = download->absent->start, flushed = at;
	int r = piece ? 0 : -ENOMEM;

	while (r == 0 && at < download->end && !is_removed(segment)) {
		const size_t size = (size_t)smaller(smaller(APPEND_PIECE_MAX, block - at % block),
						    download->end - at);
		*ret_fetched = remote_read(from, segment, piece, size, at, download->err);
		if (*ret_fetched < 0)
			break;
		r = disk_write(download->file, piece, size, download->sums->length);
		part_checksums_feed(download->sums, piece, size);
		at += size;
		/* One large flush at the end would delay the commits of other files. */
		if (r == 0 && at - flushed >= FLUSH_SIZE) {
			r = disk_flush(download->file);
			flushed = at;
		}
	}
	free(piece);
	return r < 0 ? r : disk_flush(download->file);
}

static int publish(void *arg)
{
	const struct part_download *download = arg;
	struct engine_segment *segment = download->segment;
	struct engine *e = segment_engine(segment);
	const uint64_t start = download->absent->start;
	const struct seal_request request = {
		.disk = e->disk,
		.geometry = e->geometry,
		.segment = segment->uuid,
		.start = start,
		.length_min = download->sums->length,
		.header_start = download->frames.bad ? start : download->frames.next,
		.header = download->frames.header,
		.frames_bad = download->frames.bad,
		.cached = true,
		.downloaded = true,
		.written = download->sums,
		.epoch = segment->epoch,
	};
	struct disk_file *uncached = NULL;
	struct sealed_header header;

	const int r = seal_part(&request, &header, download->err);
	if (r < 0)
		return r;
	block_sums_write(e->disk, &segment->uuid, download->sums);
	/* Nobody has asked for these bytes, so they should not fill the kernel's page cache. */
	(void)!part_file_open(e->disk, PART_DATA, &segment->uuid, start, DISK_READ_FRESH,
			      &uncached);
	disk_close(uncached);
	return inherited_parts_add(segment, download->absent, start + header.length);
}

int engine_download_part(struct engine *e, struct engine_segment *segment,
			 struct remote_reader *from, uint64_t *ret_end, struct reterr *err)
{
	CLEANUP(part_download_done)
	struct part_download download = {.segment = segment, .err = err};
	int fetched = 0;

	*ret_end = 0;
	int r = engine_check_writable(e, err);
	if (r == 0)
		r = choose(&download);
	if (r == 0)
		r = continue_before(&download);
	if (r == 0)
		r = check_replaceable(&download, from);
	if (r < 0)
		return r;
	r = segment_with_sealing(segment, create_file, &download);
	if (r == 0)
		r = copy(&download, from, &fetched);
	if (r == 0)
		r = download.sums->length > 0 ? segment_with_sealing(segment, publish, &download)
					      : fetched;
	if (is_removed(segment))
		return -ENOENT;
	if (r < 0) {
		(void)!segment_with_sealing(segment, clear_files, &download);
		return r;
	}
	*ret_end = download.absent->start + download.sums->length;
	return fetched;
}
