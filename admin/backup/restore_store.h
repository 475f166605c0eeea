/*
 * Runs a restore into the empty, closed store in PATH, and gives it the source's properties. After a
 * failure, the store must be discarded.
 */
#ifndef PROTOFS_ADMIN_BACKUP_RESTORE_STORE_H
#define PROTOFS_ADMIN_BACKUP_RESTORE_STORE_H

#include "admin/backup/restore.h"

MUST_CHECK int restore_store_local(struct restore_from *from, const char *path,
				   struct restore_result *ret, struct reterr *err);

/* -EEXIST the bucket in SETTINGS is not empty. Writes nothing. */
MUST_CHECK int restore_store_check_bucket(const struct settings *settings, struct reterr *err);
/*
 * Saves SETTINGS in the store, and uploads and evicts during the restore. All manifests but the last
 * have MARK_RESTORING, so nobody can open the bucket before it is complete.
 */
MUST_CHECK int restore_store_uploading(struct restore_from *from, const char *path,
				       const struct settings *settings, struct restore_result *ret,
				       struct reterr *err);

#endif
