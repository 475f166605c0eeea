/* Creates a store with the data and the properties of a restore's source. */
#ifndef PROTOFS_ADMIN_BACKUP_RESTORE_STORE_H
#define PROTOFS_ADMIN_BACKUP_RESTORE_STORE_H

#include "admin/backup/restore.h"

/*
 * With a bucket in SETTINGS, it uploads and evicts meanwhile. All manifests but the last have
 * MARK_RESTORING, so nobody can open the bucket before it is complete. -EEXIST the bucket is not empty.
 */
MUST_CHECK int restore_store(struct restore_from *from, const char *path, struct settings *settings,
			     struct restore_result *ret, struct reterr *err);

#endif
