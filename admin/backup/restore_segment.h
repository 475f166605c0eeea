/* Verifies the copy of one segment in a backup, and imports it. */
#ifndef PROTOFS_ADMIN_BACKUP_RESTORE_SEGMENT_H
#define PROTOFS_ADMIN_BACKUP_RESTORE_SEGMENT_H

#include "admin/backup/backup_dir.h"

struct restore_segment {
	const struct backup_dir *dir; /* with its point chosen */
	struct engine *engine;
	const struct uuid *uuid;
	bool accept;    /* restore it even if its .sum is damaged, or its length unknown */
	uint8_t *chunk; /* ENGINE_SUM_SIZE bytes of scratch space */
	struct segment_ranges *accepted; /* gains the ranges that were lost before the backup */

	/* Results. */
	uint64_t length, unverified;
	bool damaged; /* further ranges are lost now */
};

/* Missing and corrupt bytes are no error: they are logged, and become lost ranges of the engine. */
MUST_CHECK int restore_segment_import(struct restore_segment *job, struct reterr *err);

#endif
