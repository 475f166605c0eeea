/* Paths and checks shared by all disk backends. */
#ifndef PROTOFS_ENGINE_DISK_PATH_H
#define PROTOFS_ENGINE_DISK_PATH_H

#include "engine/disk.h"

/* Every store has this file, so reading it tests whether the device responds at all. */
constexpr char SUPERBLOCK_PATH[] = "superblock";
constexpr int SUPERBLOCK_COPY_SIZE = 4096;

/*
 * -EINVAL for a path that is absolute, or has an empty component, "." or ".."; -ENAMETOOLONG beyond
 * DISK_PATH_MAX bytes. "" is the store's own directory.
 */
[[nodiscard]] int disk_path_check(const char *path);

/* Whether the offset, and each address and length, is a multiple of DISK_BLOCK_SIZE. */
[[nodiscard]] bool disk_write_is_aligned(const struct disk_write *write);

[[nodiscard]] size_t disk_write_size(const struct disk_write *write);

#endif
