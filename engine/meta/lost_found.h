/* lost+found/ of a store: what a repair takes away is kept there. An ext4 of its own has it from the start. */
#ifndef PROTOFS_ENGINE_META_LOST_FOUND_H
#define PROTOFS_ENGINE_META_LOST_FOUND_H

#include "engine/disk.h"

#define LOST_FOUND "lost+found"

/* PATH is where to keep what is called NAME: a new name, if an earlier repair has kept such a thing. The directory is there. */
MUST_CHECK int lost_found_path(struct disk *disk, const char *name,
			       char path[static DISK_PATH_MAX]);

/* Bytes [FROM, TO) of FILE, or up to its end, into a new file PATH, durably. Long zeros take no space. */
MUST_CHECK int lost_found_copy(struct disk *disk, struct disk_file *file, uint64_t from,
			       uint64_t to, const char *path);

#endif
