/* The store's lost+found/, which keeps what a repair discards. It may be that of ext4. */
#ifndef PROTOFS_ENGINE_META_LOST_FOUND_H
#define PROTOFS_ENGINE_META_LOST_FOUND_H

#include "engine/disk.h"

#define LOST_FOUND "lost+found"

/* Creates the directory if needed, and sets PATH to an unused name based on NAME. */
[[nodiscard]] int lost_found_path(struct disk *disk, const char *name,
				  char path[static DISK_PATH_MAX]);

/* Durably copies [FROM, TO) of FILE, or up to its end, to the new sparse file PATH. */
[[nodiscard]] int lost_found_copy(struct disk *disk, struct disk_file *file, uint64_t from,
				  uint64_t to, const char *path);

#endif
