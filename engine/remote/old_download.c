/*
 * Versions up to 0.5.0 kept a downloaded run in one file (download_file.h), which may be its last
 * copy. A writable engine converts that file into parts when it opens. If it cannot, the bytes count
 * as remote, but reads and downloads try the file first.
 */
#include <errno.h>
#include <stdlib.h>

#include "engine/core.h"
#include "engine/download.h"
#include "engine/part/download_file.h"
#include "engine/tier.h"

static bool may_exist(struct engine *e, const struct uuid *segment, bool complete)
{
	struct disk_file *file = nullptr;
	char path[DISK_PATH_MAX];

	download_file_path(segment, complete, path);
	const int r = disk_open(e->disk, path, DISK_READ, &file);
	disk_close(file);
	return r != -ENOENT;
}

static bool delete_file(struct engine *e, const struct uuid *segment, bool complete)
{
	char path[DISK_PATH_MAX];

	download_file_path(segment, complete, path);
	const int r = disk_unlink(e->disk, path);
	return r == 0 || r == -ENOENT;
}

void old_download_find(struct engine_segment *segment)
{
	struct engine *e = segment_engine(segment);

	if (segment->class != ENGINE_CLASS_TREE_RUN && segment->class != ENGINE_CLASS_RESTORED)
		return;
	if (!engine_is_read_only(e) && may_exist(e, &segment->uuid, false))
		(void)delete_file(e, &segment->uuid, false);
	segment->has_old_download = may_exist(e, &segment->uuid, true);
	disk_usage_touch(segment);
}

/* Verifies the parts, which an earlier mount may have written. */
static bool is_converted(struct engine *e, struct engine_segment *segment)
{
	const unsigned flags = ENGINE_READ_DISK | ENGINE_READ_LOCAL | ENGINE_READ_FILL;
	uint8_t *piece = malloc(APPEND_PIECE_MAX);
	size_t got = 1;
	int r = piece ? 0 : -ENOMEM;

	for (uint64_t at = 0; r == 0 && got > 0; at += got)
		r = engine_read(e, segment, piece, APPEND_PIECE_MAX, at, flags, &got, nullptr);
	free(piece);
	return r == 0;
}

void old_download_convert_all(struct engine *e)
{
	const struct engine_download how = {.scope = ENGINE_DOWNLOAD_ALL, .offline = true};

	for (struct engine_segment *segment = engine_segment_next(e, 0); segment;
	     segment = engine_segment_next(e, engine_segment_number(segment))) {
		/* After a failure, the tree downloads the rest, and reports its errors. */
		if (!segment->has_old_download || engine_download(segment, &how, nullptr) < 0 ||
		    !is_converted(e, segment))
			continue;
		segment->has_old_download = !delete_file(e, &segment->uuid, true);
		disk_usage_touch(segment);
	}
}

uint64_t old_download_size(struct engine_segment *segment)
{
	segment_lock(segment);
	const uint64_t size = segment->has_old_download ? download_file_size(segment->length) : 0;
	segment_unlock(segment);
	return size;
}

bool old_download_read(struct engine_segment *segment, uint8_t *data, size_t size, uint64_t offset)
{
	return segment->has_old_download &&
	       download_file_load(segment_engine(segment)->disk, &segment->uuid, data, size,
				  offset) == 0;
}
