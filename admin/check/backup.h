/*
 * A backup as `fsck --repair --from` reads it: `protofs backup` has made it, or `cp`.
 *
 * Two readers of the same files. VERIFIED gives what matches the backup's own sums, and may be asked where this store has no checksum
 * of the bytes any more. RAW gives them as they are: whoever asks has a checksum himself.
 */
#ifndef PROTOFS_ADMIN_CHECK_BACKUP_H
#define PROTOFS_ADMIN_CHECK_BACKUP_H

#include <stdint.h>

#include <protofs/remote.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "store/backup_dir.h"

struct fsck_backup;

/* -ENOENT there is no such directory, -EINVAL it is no backup, -ENOMEM. */
MUST_CHECK int fsck_backup_open(const char *path, struct fsck_backup **ret, struct reterr *err);
void fsck_backup_close(struct fsck_backup *backup); /* accepts NULL */

struct remote_reader *fsck_backup_verified(struct fsck_backup *backup);
struct remote_reader *fsck_backup_raw(struct fsck_backup *backup);

/* How many bytes of SEGMENT the backup has sums of; 0 also if there are none. */
uint64_t fsck_backup_length(struct fsck_backup *backup, const struct uuid *segment);
/* Fails if fsck_backup_length() has returned 0 because of an I/O error. */
MUST_CHECK int fsck_backup_error(const struct fsck_backup *backup, struct reterr *err);

#endif
