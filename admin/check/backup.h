/*
 * A backup, made by `protofs backup` or by cp, as a source for `fsck --repair --from`.
 *
 * The verified reader returns only data that matches the backup's checksums, so it can replace data
 * whose local checksum is lost. The raw reader leaves verification to its caller. Both stop short
 * of a range that the backup records as lost, and return -EBADMSG within it.
 */
#ifndef PROTOFS_ADMIN_CHECK_BACKUP_H
#define PROTOFS_ADMIN_CHECK_BACKUP_H

#include <stdint.h>

#include <protofs/remote.h>

#include "base/reterr.h"

struct engine_root;
struct fsck_backup;
struct root_history;
struct store_description;

/* Errors as restore_from_backup(). */
[[nodiscard]] int fsck_backup_open(const char *path, struct fsck_backup **ret, struct reterr *err);
void fsck_backup_close(struct fsck_backup *backup); /* accepts nullptr */

struct remote_reader *fsck_backup_verified(struct fsck_backup *backup);
struct remote_reader *fsck_backup_raw(struct fsck_backup *backup); /* nullptr: it has none */

/*
 * Its newest root, or seq 0, and the earlier ones. RET_HISTORY is borrowed until the close. A fork gives
 * the same numbers to other roots, so there are none unless STORE, in directory PATH, descends from the backup.
 */
[[nodiscard]] int fsck_backup_roots(struct fsck_backup *backup, const char *path,
				    const struct store_description *store, struct engine_root *ret,
				    const struct root_history **ret_history, struct reterr *err);

/* The number of bytes of SEGMENT that the backup's checksums cover. */
uint64_t fsck_backup_length(struct fsck_backup *backup, const struct uuid *segment);
/* Fails if fsck_backup_length() has returned 0 because of an I/O error. */
[[nodiscard]] int fsck_backup_error(const struct fsck_backup *backup, struct reterr *err);

#endif
