/* Checks and repairs the download of an inherited run (engine/download.h), chunk by chunk. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "engine/fsck/fsck.h"
#include "engine/part/download_file.h"

struct download_check {
	struct fsck *f;
	char path[DISK_PATH_MAX];
	struct disk_file *file;
	uint8_t *data; /* a chunk */
};

/* Records CHUNK as lost, before its zeros get a checksum. */
static int lose_chunk(struct download_check *check, const struct segment_range *chunk)
{
	const int r = fsck_set_lost(check->f, chunk);

	memset(check->data, 0, PART_PAGE_SIZE);
	return r < 0 ? r : fsck_save_damage(check->f, NULL);
}

static int repair_chunk(struct download_check *check, const struct segment_range *chunk)
{
	struct fsck *f = check->f;
	const bool may_lose = f->options.repair && f->options.allow_data_loss;

	const int found = fsck_read_copies(f, chunk, check->data, NULL);
	if (found < 0 && may_lose)
		return found;
	if (found <= 0 && !may_lose) {
		f->unreachable = (struct reterr){0}; /* the chunk is left as it is */
		fsck_set_corrupt(f, chunk);
		fsck_damaged_range(f, chunk);
		return 0;
	}
	int r = found ? 0 : lose_chunk(check, chunk);
	if (r == 0)
		r = download_file_write(check->file, check->data, (size_t)(chunk->to - chunk->from),
					chunk->from);
	if (r == 0)
		r = disk_flush(check->file);
	if (r < 0 || !found)
		return r;
	fsck_set_intact(f, chunk);
	fsck_fixed(f, "%s: bytes %" PRIu64 " to %" PRIu64 " were restored from a copy", check->path,
		   chunk->from, chunk->to);
	return 0;
}

static int check_chunk(struct download_check *check, const struct segment_range *chunk)
{
	const size_t size = (size_t)(chunk->to - chunk->from);
	struct fsck *f = check->f;

	const int r = download_file_read(check->file, check->data, size, chunk->from);
	if (r == 0) {
		f->result.bytes_verified += size;
		fsck_set_intact(f, chunk);
	}
	if (r != -EBADMSG && r != -EIO)
		return r;
	fsck_damage(f, "%s: bytes %" PRIu64 " to %" PRIu64 " %s", check->path, chunk->from,
		    chunk->to, r == -EIO ? "cannot be read" : "do not match their checksum");
	f->result.pages_damaged++;
	return repair_chunk(check, chunk);
}

int fsck_check_download(struct fsck *f, const struct catalogue_record *record)
{
	struct download_check check = {.f = f};
	const struct sealed_header whole = {.segment = record->uuid, .length = record->length};
	uint64_t size = 0;

	download_file_path(&record->uuid, true, check.path);
	int r = disk_open(f->disk, check.path, f->options.repair ? DISK_WRITE : DISK_READ,
			  &check.file);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	check.data = malloc(PART_PAGE_SIZE);
	r = check.data ? disk_size(check.file, &size) : -ENOMEM;
	for (uint64_t i = 0; r == 0 && i * PART_PAGE_SIZE < record->length; i++) {
		const struct segment_range chunk = fsck_chunk(&whole, i);
		if (f->options.deep || download_file_size(chunk.to) > size ||
		    segment_ranges_find(&f->damage.corrupt, &chunk, NULL))
			r = check_chunk(&check, &chunk);
	}
	free(check.data);
	disk_close(check.file);
	return r < 0 ? r : 1;
}
