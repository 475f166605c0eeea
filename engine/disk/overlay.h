/* A copy-on-write view of a disk. A repair that runs on it is an exact dry run. */
#ifndef PROTOFS_ENGINE_DISK_OVERLAY_H
#define PROTOFS_ENGINE_DISK_OVERLAY_H

#include "engine/disk.h"

/*
 * On success RET owns LOWER, which it never changes, and locks only as a reader. Written blocks go
 * to an unnamed file in $TMPDIR or /tmp. Directories cannot be renamed.
 */
[[nodiscard]] int disk_overlay_new(struct disk *lower, struct disk **ret);

#endif
