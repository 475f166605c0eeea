/*
 * sealed/<uuid>/download, in which versions up to 0.5.0 kept a remote run. Each 64 KiB page follows
 * a u64: its XXH3-64 plus its offset in the segment. An incomplete file is named download.tmp.
 */
#ifndef PROTOFS_ENGINE_PART_DOWNLOAD_FILE_H
#define PROTOFS_ENGINE_PART_DOWNLOAD_FILE_H

#include "engine/part/format.h"

void download_file_path(const struct uuid *segment, bool complete, char ret[static DISK_PATH_MAX]);
/* The size of the file that holds LENGTH bytes. */
uint64_t download_file_size(uint64_t length);
/* Reads exactly SIZE bytes of SEGMENT. -ENOENT there is no file; -EBADMSG they are corrupt or absent. */
[[nodiscard]] int download_file_load(struct disk *disk, const struct uuid *segment, uint8_t *data,
				     size_t size, uint64_t offset);

#endif
