/*
 * Makes one remote part local. The steps for the start of an absent part, and the state after a crash:
 *
 *   1. delete leftovers, and create the part's file   it has no table, and is ignored
 *   2. fetch, write and flush its bytes               the same
 *   3. seal it (seal.c)                               it is local, once its table has its name
 *
 * An evicted part has its table already. Its file is written in staging/, and step 3 renames it. Its
 * marker stays, since a part takes precedence over that.
 *
 * Steps 1 and 3 own SEALING, which excludes the segment's removal. Step 2 waits for the remote, and
 * owns no latch; its reference to the part prevents shedding. segment.downloading excludes other downloads.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/compare.h"
#include "engine/download.h"
#include "engine/part/block_sums.h"
#include "engine/part/inherited_list.h"
#include "engine/remote/inherited_parts.h"
#include "engine/resident.h"
#include "engine/tier.h"

constexpr int PART_SIZE = 64 << 20;
constexpr int DISK_SHARE =
	256; /* bounds a part, since stores on one disk all see the same free space */

struct part_download {
	struct engine_segment *segment;
	struct part *part, *before; /* referenced; BEFORE may be nullptr */
	const struct engine_download *how;
	uint64_t at, end; /* what is left to copy */
	struct disk_file *file;
	struct part_checksums *sums; /* nullptr for an evicted part */
	struct frame_scan frames;    /* at the start of the part */
	struct reterr *err;
};

static void part_download_done(struct part_download *download)
{
	disk_close(download->file);
	part_checksums_free(download->sums);
	part_unref(download->part);
	part_unref(download->before);
}

static bool is_wanted(const struct engine_segment *segment, enum engine_download_scope scope,
		      enum engine_location location)
{
	if (scope == ENGINE_DOWNLOAD_ALL)
		return location != ENGINE_LOCAL;
	return location == ENGINE_ABSENT && segment_wants_copies(segment);
}

uint64_t engine_download_pending(struct engine_segment *segment, enum engine_download_scope scope)
{
	uint64_t pending = 0;

	for (enum engine_location at = ENGINE_EVICTED; at <= ENGINE_ABSENT; at++)
		if (is_wanted(segment, scope, at))
			pending += engine_bytes_in(segment, at);
	return pending;
}

/* Chooses the range. It ends with a block or with the part, so that no block is needed twice. */
static int choose(struct part_download *download)
{
	struct engine_segment *segment = download->segment;
	struct engine *e = segment_engine(segment);
	const enum engine_download_scope scope = download->how->scope;
	const uint64_t block = e->superblock.block_size;
	uint64_t total = 0;

	segment_lock(segment);
	for (size_t i = 0; i < segment->part_count && !download->part; i++) {
		if (!is_wanted(segment, scope, segment->parts[i]->location))
			continue;
		part_ref(download->part = segment->parts[i]);
		if (i > 0)
			part_ref(download->before = segment->parts[i - 1]);
	}
	segment_unlock(segment);
	if (!download->part)
		return -ENOENT;
	const uint64_t room = scope == ENGINE_DOWNLOAD_ALL ? engine_disk_unreserved(e, &total)
							   : limit_download_room(e, &total);
	const uint64_t size = min_u64(min_u64(PART_SIZE, e->geometry.data_size),
				      min_u64(limit_part_size(e), total / DISK_SHARE));
	const uint64_t end = download->part->start + (size > block ? size : block);
	download->at = download->part->start;
	download->end = download->part->end;
	if (download->part->location == ENGINE_ABSENT)
		download->end = min_u64(end - end % block, download->end);
	return download->end - download->at > room ? -ENOSPC : 0;
}

/* Only the engine's own read uses the table and marker of an evicted part. */
static int fetch(const struct part_download *download, uint8_t *data, size_t size, uint64_t offset)
{
	const struct engine_download *how = download->how;
	struct engine_segment *segment = download->segment;
	size_t got = 0;

	if (how->stop && atomic_load(how->stop))
		return -ECANCELED;
	if (how->from && (download->part->location == ENGINE_ABSENT || how->offline))
		return remote_read(how->from, segment, data, size, offset, download->err);
	const int r = engine_read(segment_engine(segment), segment, data, size, offset,
				  ENGINE_READ_FILL, &got, download->err);
	return r == 0 && got != size ? -EIO : r;
}

/* The checksums of MiBs and the frames continue from the part before. */
static int continue_before(struct part_download *download)
{
	struct engine_segment *segment = download->segment;
	struct engine *e = segment_engine(segment);
	const uint64_t start = download->part->start;
	struct reterr why = {};
	struct sealed *sealed;
	uint8_t *head = nullptr;

	int r = segment_read_head(segment, start, &head, download->err);
	if (r == 0)
		r = part_checksums_new(start, e->geometry.data_size, head, &download->sums);
	free(head);
	if (r == 0)
		r = part_checksums_add_blocks(download->sums);
	if (r < 0 || !download->before)
		return r;
	r = part_acquire_sealed(e, &segment->uuid, download->before, &why, &sealed);
	if (r == -EBADMSG || r == -EIO) /* the next attempt begins with that part */
		(void)inherited_parts_bypass(segment, &download->before, &why);
	if (r < 0)
		return reterr_set(download->err, r, "%s", why.text);
	r = segment_frames_behind(segment, sealed, start, &download->frames, download->err);
	part_release_sealed(e, download->before, sealed);
	return r;
}

static int probe_remote(const struct part_download *download, uint64_t at, uint64_t end)
{
	uint8_t *piece = malloc(APPEND_PIECE_MAX);
	int r = piece ? 0 : -ENOMEM;

	for (; r >= 0 && at < end; at += APPEND_PIECE_MAX)
		r = fetch(download, piece, (size_t)min_u64(APPEND_PIECE_MAX, end - at), at);
	free(piece);
	return r < 0 ? r : 0;
}

/*
 * A file without a valid table may hold the last copy, whether it has lost the table or its download
 * was interrupted. It is left to fsck unless the remote has all its bytes.
 */
static int check_replaceable(const struct part_download *download)
{
	CLEANUP(part_list_done) struct part_list list = {};
	const struct uuid *uuid = &download->segment->uuid;
	struct disk *disk = segment_engine(download->segment)->disk;

	int r = part_list_load(disk, uuid, &list);
	for (size_t i = 0; r == 0 && i < list.count && list.items[i].start < download->end; i++) {
		const struct part_found *found = &list.items[i];
		uint64_t size = 0;

		if (found->start < download->part->start || !found->data)
			continue;
		r = part_file_size(disk, uuid, found->start, &size);
		if (r == 0)
			r = probe_remote(download, found->start,
					 min_u64(found->start + size, download->part->end));
	}
	return r;
}

static int clear_files(void *arg)
{
	const struct part_download *download = arg;

	return inherited_list_clear(segment_engine(download->segment)->disk,
				    &download->segment->uuid, download->part->start, download->end);
}

static int create_file(void *arg)
{
	struct part_download *download = arg;
	const struct uuid *uuid = &download->segment->uuid;
	struct disk *disk = segment_engine(download->segment)->disk;
	char dir[DISK_PATH_MAX];

	part_dir(PART_DATA, uuid, dir);
	/* A mount deletes the files of a shed segment. */
	int r = download->segment->origin == ORIGIN_SHED
			? origin_record_inherited(download->segment)
			: 0;
	if (r == 0)
		r = disk_mkdir(disk, dir);
	if (r == -EEXIST || r == 0)
		r = clear_files(download);
	if (r == 0)
		r = part_file_open(disk, PART_DATA, uuid, download->part->start,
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

/* Returns the disk's error. One of the remote, in RET_FETCHED, only ends the part early. */
static int copy(struct part_download *download, int *ret_fetched)
{
	struct engine_segment *segment = download->segment;
	const uint64_t block = segment_engine(segment)->superblock.block_size;
	uint8_t *piece = malloc(APPEND_PIECE_MAX);
	uint64_t at = download->at, flushed = at;
	int r = piece ? 0 : -ENOMEM;

	while (r == 0 && at < download->end && !is_removed(segment)) {
		const size_t size = (size_t)min_u64(min_u64(APPEND_PIECE_MAX, block - at % block),
						    download->end - at);
		*ret_fetched = fetch(download, piece, size, at);
		if (*ret_fetched < 0)
			break;
		r = disk_write(download->file, piece, size, at - download->part->start);
		if (download->sums)
			part_checksums_feed(download->sums, piece, size);
		at += size;
		/* One large flush at the end would delay the commits of other files. */
		if (r == 0 && at - flushed >= FLUSH_SIZE) {
			r = disk_flush(download->file);
			flushed = at;
		}
	}
	download->at = at;
	free(piece);
	return r < 0 ? r : disk_flush(download->file);
}

static int publish(void *arg)
{
	const struct part_download *download = arg;
	struct engine_segment *segment = download->segment;
	struct engine *e = segment_engine(segment);
	const uint64_t start = download->part->start;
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
	struct disk_file *uncached = nullptr;
	struct sealed_header header;

	const int r = seal_part(&request, &header, download->err);
	if (r < 0)
		return r;
	block_sums_write(e->disk, &segment->uuid, download->sums);
	/* Nobody has asked for these bytes, so they should not fill the kernel's page cache. */
	(void)part_file_open(e->disk, PART_DATA, &segment->uuid, start, DISK_READ_FRESH, &uncached);
	disk_close(uncached);
	return inherited_parts_add(segment, download->part, start + header.length);
}

static int download_absent(struct part_download *download, uint64_t *ret_end)
{
	struct engine_segment *segment = download->segment;
	int fetched = 0;

	int r = continue_before(download);
	if (r == 0)
		r = check_replaceable(download);
	if (r < 0)
		return r;
	r = segment_with_sealing(segment, create_file, download);
	if (r == 0)
		r = copy(download, &fetched);
	if (r == 0)
		r = download->sums->length > 0 ? segment_with_sealing(segment, publish, download)
					       : fetched;
	if (r < 0) {
		(void)segment_with_sealing(segment, clear_files, download);
		return r;
	}
	*ret_end = download->at;
	return fetched;
}

static void staged_path(const struct engine_segment *segment, char ret[static DISK_PATH_MAX])
{
	(void)snprintf(ret, DISK_PATH_MAX, STAGE_DIR "/download-%u",
		       (unsigned)engine_segment_number(segment));
}

static int publish_staged(void *arg)
{
	const struct part_download *download = arg;
	struct engine_segment *segment = download->segment;
	struct engine *e = segment_engine(segment);
	struct part *part = download->part;
	char staged[DISK_PATH_MAX], path[DISK_PATH_MAX], dir[DISK_PATH_MAX];
	struct engine_range now;

	/* If a read has found its table bad, the next download takes it as absent. */
	int r = engine_locate(segment, part->start, &now);
	if (r < 0 || now.location != ENGINE_EVICTED)
		return r;
	staged_path(segment, staged);
	part_path(PART_DATA, &segment->uuid, part->start, path);
	part_dir(PART_DATA, &segment->uuid, dir);
	r = disk_mkdir(e->disk, dir);
	if (r == 0 || r == -EEXIST)
		r = disk_sync_dir(e->disk, "segments");
	if (r == 0)
		r = disk_rename(e->disk, staged, path);
	if (r == 0)
		r = disk_sync_dir(e->disk, dir);
	if (r < 0)
		return r;
	segment_lock(segment);
	part->location = ENGINE_LOCAL;
	segment->remote -= part->end - part->start;
	change_log_count(segment);
	segment_unlock(segment);
	part_files_replaced(e, part);
	disk_usage_touch(segment);
	return 0;
}

static int download_evicted(struct part_download *download, uint64_t *ret_end)
{
	struct disk *disk = segment_engine(download->segment)->disk;
	char staged[DISK_PATH_MAX];
	int fetched = 0;

	staged_path(download->segment, staged);
	int r = disk_open(disk, staged, DISK_WRITE | DISK_CREATE | DISK_REPLACE, &download->file);
	if (r == 0)
		r = copy(download, &fetched);
	if (r == 0)
		r = fetched < 0 ? fetched
				: segment_with_sealing(download->segment, publish_staged, download);
	(void)disk_unlink(disk, staged); /* unless it was renamed */
	if (r == 0)
		*ret_end = download->end;
	return r;
}

static void set_downloading(struct engine_segment *segment, bool downloading)
{
	segment_lock(segment);
	while (downloading && segment->downloading)
		segment_wait(segment);
	segment->downloading = downloading;
	segment_wake(segment);
	segment_unlock(segment);
}

int engine_download_part(struct engine_segment *segment, const struct engine_download *how,
			 uint64_t *ret_end, struct reterr *err)
{
	struct part_download download = {.segment = segment, .how = how, .err = err};

	*ret_end = 0;
	int r = engine_check_running(segment_engine(segment), err);
	if (r < 0)
		return r;
	set_downloading(segment, true);
	r = choose(&download);
	if (r == 0)
		r = download.part->location == ENGINE_ABSENT ? download_absent(&download, ret_end)
							     : download_evicted(&download, ret_end);
	part_download_done(&download);
	set_downloading(segment, false);
	if (is_removed(segment)) {
		*ret_end = 0;
		return -ENOENT;
	}
	/* A missing directory must not pass for a finished download. */
	return r == -ENOENT && download.end > 0 ? -EIO : r;
}

int engine_download(struct engine_segment *segment, const struct engine_download *how,
		    struct reterr *err)
{
	uint64_t end;
	int r = 0;

	while (r == 0)
		r = engine_download_part(segment, how, &end, err);
	return r == -ENOENT ? 0 : r;
}
