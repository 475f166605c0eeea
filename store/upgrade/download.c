/*
 * Versions up to 0.5.0 kept a downloaded segment in sealed/<uuid>/download, which may be its last copy.
 * Each 64 KiB page follows a u64: its XXH3-64 plus its offset in the segment. An incomplete file is
 * named download.tmp. This step turns such a file into parts.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/compare.h"
#include "base/le.h"
#include "base/text/text_size.h"
#include "engine/download.h"
#include "engine/locate.h"
#include "engine/part/format.h"
#include "engine/tier.h"
#include "process/log.h"
#include "store/upgrade/upgrade.h"

constexpr size_t SUM_SIZE = 8;
constexpr size_t RECORD_SIZE = SUM_SIZE + PART_PAGE_SIZE;

struct download {
	struct remote_reader reader;
	struct disk_file *file;
	uint8_t record[RECORD_SIZE];
};

static char *path_of(const struct engine_segment *segment, const char *name,
		     char ret[static DISK_PATH_MAX])
{
	char dir[DISK_PATH_MAX];

	part_dir(PART_TABLE, engine_segment_uuid(segment), dir);
	(void)snprintf(ret, DISK_PATH_MAX, "%.64s/%s", dir, name);
	return ret;
}

static int read_pages(struct remote_reader *reader, const struct uuid *, void *data, size_t size,
		      uint64_t offset, size_t *ret, struct reterr *err)
{
	struct download *download = (struct download *)reader;
	uint8_t *record = download->record;

	for (size_t done = 0, piece; done < size; done += piece) {
		const uint64_t page = (offset + done) / PART_PAGE_SIZE;
		const size_t skip = (offset + done) % PART_PAGE_SIZE;
		size_t got = 0;

		piece = min_u64(size - done, PART_PAGE_SIZE - skip);
		const int r =
			disk_read(download->file, record, RECORD_SIZE, page * RECORD_SIZE, &got);
		if (r < 0 || got < SUM_SIZE + skip + piece ||
		    load_le64(record) !=
			    hash64_of(record + SUM_SIZE, got - SUM_SIZE) + page * PART_PAGE_SIZE)
			return reterr_set(err, -EBADMSG, "it is corrupt or unreadable");
		memcpy((uint8_t *)data + done, record + SUM_SIZE + skip, piece);
	}
	*ret = size;
	return 0;
}

/* Verifies the parts, which an interrupted upgrade may have written. */
static int verify(struct engine *e, struct engine_segment *segment, uint8_t *page,
		  struct reterr *err)
{
	size_t got = 1;
	int r = 0;

	for (uint64_t at = 0; r == 0 && got > 0; at += got)
		r = engine_read(e, segment, page, PART_PAGE_SIZE, at,
				ENGINE_READ_DISK | ENGINE_READ_LOCAL, &got, err);
	return r;
}

static int convert(struct engine *e, struct disk *disk, struct engine_segment *segment,
		   const char *path, struct reterr *err)
{
	static const struct remote_reader_ops ops = {.read = read_pages};
	struct download *download = calloc(1, sizeof(*download));
	char dir[DISK_PATH_MAX];

	if (!download)
		return -ENOMEM;
	download->reader.ops = &ops;
	const struct engine_download how = {
		.scope = ENGINE_DOWNLOAD_ALL, .from = &download->reader, .offline = true};
	int r = disk_open(disk, path, DISK_READ, &download->file);
	if (r == 0)
		r = engine_download(segment, &how, err);
	if (r == 0)
		r = verify(e, segment, download->record, err);
	disk_close(download->file);
	free(download);
	if (r == 0)
		r = disk_unlink(disk, path);
	part_dir(PART_TABLE, engine_segment_uuid(segment), dir);
	return r < 0 ? r : disk_sync_dir(disk, dir);
}

/* The bucket supplies what the file lacks. Its intact pages are kept, in case the bucket has lost them. */
static int set_aside(struct disk *disk, const struct engine_segment *segment, const char *path,
		     const char *why)
{
	char kept[DISK_PATH_MAX], uuid[UUID_TEXT_LENGTH + 1];

	(void)snprintf(kept, sizeof(kept), "lost+found/%s.download",
		       uuid_format(engine_segment_uuid(segment), uuid));
	int r = disk_mkdir(disk, "lost+found");
	if (r == 0 || r == -EEXIST)
		r = disk_rename(disk, path, kept);
	if (r == 0)
		log_warning("%s is now %s, and the bucket replaces it: %s", path, kept, why);
	return r;
}

/* The segment after SEGMENT that has such a file, with its PATH; or nullptr. */
static struct engine_segment *next_download(struct engine *e, struct disk *disk,
					    struct engine_segment *segment,
					    char path[static DISK_PATH_MAX])
{
	struct engine_segment_info info;

	while ((segment = engine_segment_next(e, segment ? engine_segment_number(segment) : 0))) {
		struct disk_file *file = nullptr;

		engine_segment_info(e, segment, &info);
		if (info.class != ENGINE_CLASS_TREE_RUN && info.class != ENGINE_CLASS_RESTORED)
			continue;
		(void)disk_unlink(disk, path_of(segment, "download.tmp", path));
		const int r = disk_open(disk, path_of(segment, "download", path), DISK_READ, &file);
		disk_close(file);
		if (r != -ENOENT)
			break;
	}
	return segment;
}

/* Each file is deleted before the next one is converted, so the largest decides. */
static int check_space(struct engine *e, struct disk *disk, struct reterr *err)
{
	char path[DISK_PATH_MAX], text[TEXT_SIZE_LENGTH];
	uint64_t needed = 0, total;

	for (struct engine_segment *segment = nullptr;
	     (segment = next_download(e, disk, segment, path));)
		needed = max_u64(needed, engine_download_pending(segment, ENGINE_DOWNLOAD_ALL));
	if (needed > engine_disk_available(e, &total))
		return reterr_set(err, -ENOSPC, "the upgrade needs %s of free space",
				  text_size(needed, text));
	return 0;
}

int upgrade_downloads(struct engine *e, struct disk *disk, struct reterr *err)
{
	struct engine_segment *segment = nullptr;
	char path[DISK_PATH_MAX];

	int r = check_space(e, disk, err);
	while (r == 0 && (segment = next_download(e, disk, segment, path))) {
		struct reterr why = {};

		r = convert(e, disk, segment, path, &why);
		if (r == -EBADMSG)
			r = set_aside(disk, segment, path, why.text);
		if (r < 0)
			return reterr_set(err, r, "%s cannot be converted: %s", path, strerror(-r));
	}
	return r;
}
