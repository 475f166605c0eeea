/*
 * Sets a backup's state aside, as a backup of its own in a subdirectory. That consists of hard links,
 * or of copies on a disk without them.
 * A run does so before it replaces data of which the backup may have the only copy:
 *
 * - The store has lost a range. Garbage collection may have moved those bytes, so that their only good
 *   copy is in a segment that this run would delete.
 * - The store is a fork: it lacks changes that the backup has.
 *
 * Until the next commit, readers take the segments from that subdirectory. So the run may replace a
 * segment that the previous point needs.
 */
#ifndef PROTOFS_ADMIN_BACKUP_BACKUP_PRESERVE_H
#define PROTOFS_ADMIN_BACKUP_BACKUP_PRESERVE_H

#include "admin/backup/backup_dir.h"

/* Whether the store's ranges LOST need it. Ask before any segment is copied. */
bool backup_gains_loss(const struct backup_dir *dir, const struct segment_ranges *lost);

/* Does so durably, and sets DIR->preserved. Does nothing if that is set. */
MUST_CHECK int backup_preserve(struct backup_dir *dir, struct reterr *err);
/* Sets DIR->preserved if an unfinished run has set the present state aside. */
MUST_CHECK int backup_find_preserved(struct backup_dir *dir, struct reterr *err);

#endif
