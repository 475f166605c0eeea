/*
 * Downloads of runs, and the reads that they serve. The states of segment.download:
 *
 *   UNKNOWN   the disk has not answered yet. The file may exist, but nothing relies on it
 *   NONE      there is no complete file
 *   WHOLE     there is one, and it is durable
 *   DAMAGED   a read of it has failed. Its other pages serve until a new download replaces it
 *
 * The file is created and renamed under the SEALING claim, which excludes the segment's removal.
 */
#include "engine/download.h"

#include <errno.h>
#include <stdlib.h>

#include "engine/core.h"
#include "engine/part/download_file.h"

enum { PIECE_SIZE = 16 * PART_PAGE_SIZE };

bool download_may_exist(const struct engine_segment *segment)
{
	return segment->class == ENGINE_CLASS_TREE_RUN || segment->class == ENGINE_CLASS_RESTORED;
}

/* A whole download does not count as remote in the engine's totals. */
static void recount(struct engine_segment *segment)
{
	segment_lock(segment);
	change_log_count(segment);
	segment_unlock(segment);
}

static enum download_state state_of(struct engine *e, struct engine_segment *segment)
{
	enum download_state known = atomic_load(&segment->download);
	struct disk_file *file = NULL;
	char path[DISK_PATH_MAX];

	if (known != DOWNLOAD_UNKNOWN)
		return known;
	if (!download_may_exist(segment))
		return DOWNLOAD_NONE;
	download_file_path(&segment->uuid, true, path);
	const int r = disk_open(e->disk, path, DISK_READ, &file);
	disk_close(file);
	if (r < 0 && r != -ENOENT)
		return DOWNLOAD_UNKNOWN;
	const enum download_state found = r == 0 ? DOWNLOAD_WHOLE : DOWNLOAD_NONE;
	if (!atomic_compare_exchange_strong(&segment->download, &known, found))
		return known;
	recount(segment);
	return found;
}

static struct engine_segment_info info_of(struct engine *e, struct engine_segment *segment)
{
	struct engine_segment_info info;

	engine_segment_info(e, segment, &info);
	return info;
}

bool engine_needs_remote(struct engine *e, struct engine_segment *segment)
{
	return info_of(e, segment).remote > 0 && state_of(e, segment) != DOWNLOAD_WHOLE;
}

uint64_t download_size(struct engine_segment *segment)
{
	struct engine *e = segment_engine(segment);

	return state_of(e, segment) == DOWNLOAD_NONE
		       ? 0
		       : download_file_size(info_of(e, segment).length);
}

bool download_read(struct engine_segment *segment, uint8_t *data, size_t size, uint64_t offset)
{
	struct engine *e = segment_engine(segment);
	char path[DISK_PATH_MAX];
	struct reterr event;

	const enum download_state state = state_of(e, segment);
	if (state == DOWNLOAD_NONE)
		return false;
	const int r = download_file_load(e->disk, &segment->uuid, data, size, offset);
	if (state == DOWNLOAD_UNKNOWN || (r != -EBADMSG && r != -EIO && r != -ENOENT))
		return r == 0;
	/* The file may be missing because the segment was just removed. */
	if (atomic_exchange(&segment->download, DOWNLOAD_DAMAGED) == DOWNLOAD_WHOLE &&
	    r != -ENOENT) {
		download_file_path(&segment->uuid, true, path);
		(void)reterr_set(&event, -EBADMSG,
				 "%s is corrupt, and is read from the bucket again. Check the disk",
				 path);
		engine_report(e, &event);
	}
	recount(segment);
	return false;
}

/* ---- Downloading ----------------------------------------------------------------------------- */

struct download {
	struct engine *engine;
	struct engine_segment *segment;
	char dir[DISK_PATH_MAX], temporary[DISK_PATH_MAX], path[DISK_PATH_MAX];
	struct disk_file *file;
	bool resumable; /* the attempt was stopped, or the remote has failed */
};

MUST_CHECK static int open_temporary(void *arg)
{
	struct download *download = arg;
	const struct uuid *uuid = &download->segment->uuid;
	struct disk *disk = download->engine->disk;

	part_dir(PART_TABLE, uuid, download->dir);
	download_file_path(uuid, false, download->temporary);
	download_file_path(uuid, true, download->path);
	int r = disk_mkdir(disk, download->dir);
	if (r == 0 || r == -EEXIST)
		r = disk_sync_dir(disk, "sealed");
	if (r == 0)
		r = disk_open(disk, download->temporary, DISK_WRITE | DISK_CREATE, &download->file);
	return r == -EEXIST ? disk_open(disk, download->temporary, DISK_WRITE, &download->file) : r;
}

MUST_CHECK static int copy_piece(struct download *download, uint8_t *piece, size_t size,
				 uint64_t at)
{
	size_t got = 0;

	if (download_file_read(download->file, piece, size, at) == 0)
		return 0;
	int r = engine_read(download->engine, download->segment, piece, size, at, ENGINE_READ_FILL,
			    &got, NULL);
	download->resumable = r < 0;
	if (r == 0)
		r = got == size ? download_file_write(download->file, piece, size, at) : -EIO;
	/* One large flush at the end would delay the commits of other files. */
	return r == 0 && (at + size) % FLUSH_SIZE == 0 ? disk_flush(download->file) : r;
}

MUST_CHECK static int copy_all(struct download *download, const atomic_bool *stop)
{
	const uint64_t length = info_of(download->engine, download->segment).length;
	uint8_t *piece = malloc(PIECE_SIZE);
	int r = piece ? 0 : -ENOMEM;

	for (uint64_t at = 0; r == 0 && at < length; at += PIECE_SIZE) {
		const size_t size = length - at < PIECE_SIZE ? (size_t)(length - at) : PIECE_SIZE;
		download->resumable = atomic_load(stop);
		r = download->resumable ? -ECANCELED : copy_piece(download, piece, size, at);
	}
	free(piece);
	return r < 0 ? r : disk_flush(download->file);
}

MUST_CHECK static int publish(void *arg)
{
	const struct download *download = arg;
	struct disk *disk = download->engine->disk;

	int r = disk_rename(disk, download->temporary, download->path);
	if (r == 0)
		r = disk_sync_dir(disk, download->dir);
	if (r == 0)
		atomic_store(&download->segment->download, DOWNLOAD_WHOLE);
	recount(download->segment);
	disk_usage_touch(download->segment);
	return r;
}

int engine_download(struct engine *e, struct engine_segment *segment, const atomic_bool *stop)
{
	struct download download = {.engine = e, .segment = segment};

	int r = engine_check_running(e, NULL);
	if (r == 0)
		r = segment_with_sealing(segment, open_temporary, &download);
	if (r < 0)
		return r;
	r = copy_all(&download, stop);
	disk_close(download.file);
	if (r == 0)
		r = segment_with_sealing(segment, publish, &download);
	/* After a failed write, pages that verify may still be missing from the device. */
	if (r < 0 && !download.resumable)
		(void)!disk_unlink(e->disk, download.temporary);
	return r;
}
