/* Copies what is readable of a segment to lost+found/. */
#include "engine/set_aside.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/core.h"
#include "engine/damage.h"
#include "engine/meta/lost_found.h"

/* The piece at FROM ends with its checksum chunk, or at an edge of a lost range. */
static uint64_t piece_end(struct engine *e, const struct uuid *segment, uint64_t from)
{
	const struct segment_range chunk = {.segment = *segment,
					    .from = from,
					    .to = (from / ENGINE_PAGE_SIZE + 1) * ENGINE_PAGE_SIZE};
	struct segment_range lost;

	if (!engine_damage_find(e, ENGINE_DAMAGE_LOST, &chunk, &lost))
		return chunk.to;
	return lost.from > from ? lost.from : lost.to;
}

int engine_read_intact(struct engine *e, struct engine_segment *segment, uint64_t from,
		       engine_piece_fn *fn, void *arg)
{
	struct engine_segment_info info;
	uint8_t *piece = malloc(ENGINE_PAGE_SIZE);
	int r = piece ? 0 : -ENOMEM;

	engine_segment_info(e, segment, &info);
	while (r == 0 && from < info.length) {
		const uint64_t end = piece_end(e, &info.uuid, from);
		const uint64_t to = end < info.length ? end : info.length;
		size_t got;
		r = engine_read(e, segment, piece, (size_t)(to - from), from, 0, &got, nullptr);
		if (r == 0)
			r = fn(arg, piece, got, from);
		else if (r == -EBADMSG || (r == -EIO && engine_is_here(segment, from, to)))
			r = 0;
		from = to;
	}
	free(piece);
	return r;
}

struct copy {
	struct disk *disk;
	const struct uuid *segment;
	uint64_t from;
	struct disk_file *file; /* nullptr until the first piece */
	char path[DISK_PATH_MAX];
};

[[nodiscard]] static int copy_create(struct copy *copy)
{
	char name[DISK_PATH_MAX], uuid[UUID_TEXT_LENGTH + 1];

	(void)snprintf(name, sizeof(name), "%s.%020" PRIu64, uuid_format(copy->segment, uuid),
		       copy->from);
	int r = lost_found_path(copy->disk, name, copy->path);
	return r < 0 ? r : disk_open(copy->disk, copy->path, DISK_WRITE | DISK_CREATE, &copy->file);
}

static int copy_piece(void *arg, const void *data, size_t size, uint64_t offset)
{
	struct copy *copy = arg;

	int r = copy->file ? 0 : copy_create(copy);
	return r < 0 ? r : disk_write(copy->file, data, size, offset - copy->from);
}

int engine_set_aside(struct engine *e, struct engine_segment *segment, uint64_t from)
{
	struct copy copy = {.disk = e->disk, .segment = engine_segment_uuid(segment), .from = from};

	int r = engine_read_intact(e, segment, from, copy_piece, &copy);
	if (!copy.file)
		return r;
	if (r == 0)
		r = disk_flush(copy.file);
	disk_close(copy.file);
	if (r < 0) /* the disk may be full */
		(void)disk_unlink(e->disk, copy.path);
	return r < 0 ? r : disk_sync_dir(e->disk, LOST_FOUND);
}
