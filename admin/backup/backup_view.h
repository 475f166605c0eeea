/* A store in memory that shows a backup's point, and reads and verifies its bytes on demand. */
#ifndef PROTOFS_ADMIN_BACKUP_BACKUP_VIEW_H
#define PROTOFS_ADMIN_BACKUP_BACKUP_VIEW_H

#include "admin/backup/backup_dir.h"

struct backup_view;

/* Borrows DIR, whose point is chosen. The view starts without segments. */
MUST_CHECK int backup_view_open(const struct backup_dir *dir, struct backup_view **ret,
				struct reterr *err);
void backup_view_close(struct backup_view *view); /* accepts NULL */

/*
 * Adds a segment, before the first read. SIZE is that in the point, or else in the listing. Bytes
 * that are missing, corrupt or unverifiable read as -EBADMSG.
 */
MUST_CHECK int backup_view_add(struct backup_view *view, const struct uuid *segment, uint64_t size,
			       struct reterr *err);
struct engine *backup_view_engine(struct backup_view *view);

#endif
