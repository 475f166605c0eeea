/*
 * Frees what failed runs have copied in vain, so that a disk that one run has filled does not stop
 * the next. The recorded point stays whole, and so does everything that the next point can use.
 */
#ifndef PROTOFS_ADMIN_BACKUP_BACKUP_RECLAIM_H
#define PROTOFS_ADMIN_BACKUP_BACKUP_RECLAIM_H

#include "admin/backup/backup_dir.h"
#include "admin/target/segments.h"

/*
 * NEXT has the segments of the next point. CHUNK is ENGINE_SUM_SIZE bytes of scratch space. Errors
 * are ignored: the same files are deleted after the commit, which reports them.
 */
void backup_reclaim(const struct backup_dir *dir, const struct segments *next, uint8_t *chunk);

#endif
