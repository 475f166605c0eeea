/*
 * Finds the UUIDs that a client has reused since a backup. The store's segment was then created later
 * than a recovery point of the backup says, and the backup may have the bytes of its predecessor.
 */
#ifndef PROTOFS_ADMIN_CHECK_REUSE_H
#define PROTOFS_ADMIN_CHECK_REUSE_H

#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "base/uuid.h"

struct disk;
struct restore_from;

struct fsck_reuse {
	struct uuid segment;
	uint64_t created_ns; /* in the store */
	uint64_t older_ns;   /* when the backup's segment existed */
	bool is_reported;
};

struct fsck_reuses {
	struct fsck_reuse *items; /* by UUID */
	size_t count, capacity;
};

/*
 * Compares the catalogue of STORE, on DISK, with BACKUP, which is in directory PATH. RET must be
 * zeroed, and needs fsck_reuses_done() even after an error.
 */
MUST_CHECK int fsck_reuses_load(struct disk *disk, const struct uuid *store,
				struct restore_from *backup, const char *path,
				struct fsck_reuses *ret, struct reterr *err);
void fsck_reuses_done(struct fsck_reuses *reuses);

struct fsck_reuse *fsck_reuses_find(const struct fsck_reuses *reuses,
				    const struct uuid *segment); /* NULL: it was not reused */
/* Logs the reuse, unless that has been done. */
void fsck_reuse_report(struct fsck_reuse *reuse);

#endif
