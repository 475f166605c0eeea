/*
 * Garbage collection moves data. If the store then loses the new copy, the only good one is in a
 * segment that the next backup would delete. So a backup that is about to gain a lost range first
 * preserves its previous state: as a backup of its own, made of hard links, in a subdirectory.
 */
#ifndef PROTOFS_ADMIN_BACKUP_BACKUP_PRESERVE_H
#define PROTOFS_ADMIN_BACKUP_BACKUP_PRESERVE_H

#include "admin/backup/backup_dir.h"

/* Does so, and warns, if the store's ranges LOST need it. Call it before any segment is copied. */
MUST_CHECK int backup_preserve(const struct backup_dir *dir, const struct segment_ranges *lost,
			       struct reterr *err);

#endif
