/* Private to backup_dir.c: the files in roots/ of a backup. */
#ifndef PROTOFS_ADMIN_BACKUP_BACKUP_RECORD_H
#define PROTOFS_ADMIN_BACKUP_BACKUP_RECORD_H

#include "admin/backup/backup_dir.h"

/* Fills DIR from them. A damaged file is not an error: see DIR->damage. */
MUST_CHECK int backup_record_read(struct backup_dir *dir, struct reterr *err);
/* Whether `protofs backup` has written to the directory TOP. */
bool backup_record_exists(int top);

#endif
