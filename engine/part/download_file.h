/*
 * sealed/<uuid>/download, the local copy of a remote segment. Each 64 KiB page follows a u64: its
 * XXH3-64 plus its offset in the segment. The file is named download.tmp until it is complete.
 */
#ifndef PROTOFS_ENGINE_PART_DOWNLOAD_FILE_H
#define PROTOFS_ENGINE_PART_DOWNLOAD_FILE_H

#include "engine/part/format.h"

void download_file_path(const struct uuid *segment, bool complete, char ret[static DISK_PATH_MAX]);
/* The size of the file that holds LENGTH bytes. */
uint64_t download_file_size(uint64_t length);
/* OFFSET starts a page. Does not flush. */
MUST_CHECK int download_file_write(struct disk_file *file, const uint8_t *data, size_t size,
				   uint64_t offset);
/* Reads exactly SIZE bytes of the segment. -EBADMSG: they are corrupt or absent. */
MUST_CHECK int download_file_read(struct disk_file *file, uint8_t *data, size_t size,
				  uint64_t offset);
/* The same from the complete file of SEGMENT. -ENOENT. */
MUST_CHECK int download_file_load(struct disk *disk, const struct uuid *segment, uint8_t *data,
				  size_t size, uint64_t offset);

#endif
