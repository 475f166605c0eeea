/* Reads and verifies the pages of an old download. */
#include "engine/part/download_file.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/le.h"

constexpr int SUM_SIZE = 8;
constexpr int RECORD_SIZE = SUM_SIZE + PART_PAGE_SIZE;

void download_file_path(const struct uuid *segment, bool complete, char ret[static DISK_PATH_MAX])
{
	char dir[DISK_PATH_MAX];

	part_dir(PART_TABLE, segment, dir);
	(void)snprintf(ret, DISK_PATH_MAX, "%.64s/download%s", dir, complete ? "" : ".tmp");
}

uint64_t download_file_size(uint64_t length)
{
	return length + (length + PART_PAGE_SIZE - 1) / PART_PAGE_SIZE * SUM_SIZE;
}

static int read_pages(struct disk_file *file, uint8_t *data, size_t size, uint64_t offset)
{
	uint8_t *record = malloc(RECORD_SIZE);
	int r = record ? 0 : -ENOMEM;

	for (size_t done = 0; r == 0 && done < size;) {
		const size_t skip = (size_t)((offset + done) % PART_PAGE_SIZE),
			     rest = PART_PAGE_SIZE - skip;
		const size_t piece = size - done < rest ? size - done : rest;
		const uint64_t start = offset + done - skip;
		size_t got = 0;

		r = disk_read(file, record, RECORD_SIZE, download_file_size(start), &got);
		if (r == 0 &&
		    (got < SUM_SIZE + skip + piece ||
		     load_le64(record) != hash64_of(record + SUM_SIZE, got - SUM_SIZE) + start))
			r = -EBADMSG;
		if (r == 0)
			memcpy(data + done, record + SUM_SIZE + skip, piece);
		done += piece;
	}
	free(record);
	return r;
}

int download_file_load(struct disk *disk, const struct uuid *segment, uint8_t *data, size_t size,
		       uint64_t offset)
{
	char path[DISK_PATH_MAX];
	struct disk_file *file = nullptr;

	download_file_path(segment, true, path);
	int r = disk_open(disk, path, DISK_READ, &file);
	if (r == 0)
		r = read_pages(file, data, size, offset);
	disk_close(file);
	return r;
}
