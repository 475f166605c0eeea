/* Brings the copy of one segment in a backup up to date. */
#ifndef PROTOFS_ADMIN_BACKUP_BACKUP_SEGMENT_H
#define PROTOFS_ADMIN_BACKUP_BACKUP_SEGMENT_H

#include "admin/backup/backup_dir.h"
#include "admin/target/segments.h"
#include "admin/target/target.h"

struct backup_segment {
	struct target *target;
	const struct backup_dir *dir;
	const struct uuid *uuid;
	const struct checksum_file *old;    /* of the existing copy */
	const struct checksum_file *source; /* of the store */
	bool verify;                        /* read back the existing copy too */
	uint8_t *chunks;                    /* 2 * ENGINE_SUM_SIZE bytes of scratch space */

	uint64_t copied; /* result: bytes */
	bool unreadable; /* result: the failure was a read of the store */
	size_t line;     /* result: of SOURCE, at that read */
	bool diverged;   /* result: it failed since the copy is no earlier state of the segment */
};

/*
 * The bytes that OLD verifies survive a failure. If the store cannot read some bytes, the others are
 * still copied, and the .sum lists the hole as lost.
 */
[[nodiscard]] int backup_segment_update(struct backup_segment *job, struct reterr *err);

/*
 * backup_reclaim.c: frees what failed runs have copied in vain, so that a disk that one run has filled
 * does not stop the next. The recorded point stays whole, and so does all that the next point can use.
 */

/*
 * NEXT has the segments of the next point. CHUNK is ENGINE_SUM_SIZE bytes of scratch space. Errors
 * are ignored: the same files are deleted after the commit, which reports them.
 */
void backup_reclaim(const struct backup_dir *dir, const struct segments *next, uint8_t *chunk);

#endif
