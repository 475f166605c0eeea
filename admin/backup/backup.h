/* An incremental online backup into a directory (admin/backup/backup_dir.h). */
#ifndef PROTOFS_ADMIN_BACKUP_BACKUP_H
#define PROTOFS_ADMIN_BACKUP_BACKUP_H

#include "admin/target/target.h"
#include "base/os/file_owner.h"

struct backup_options {
	bool verify;            /* read back the whole copy, not only new data */
	struct file_owner user; /* whose data it is */
	/* Optional. Called after each segment; a negative return interrupts the backup. */
	int (*copied)(void *arg);
	void *arg;
};

struct backup_result {
	uint64_t time_ns;        /* the backup has all that was durable at this time */
	struct engine_root root; /* seq 0: none */
	uint64_t segments, bytes;
	uint64_t copied; /* bytes, in this run */
	bool incomplete; /* the store has lost data, or some writes could not be made durable; logged */
};

/*
 * Advances the backup in DIR to a new recovery point of TARGET. After a failure, DIR still holds a
 * whole point if it held one before. Problems of single segments are logged.
 */
[[nodiscard]] int backup_run(struct target *target, const char *dir,
			     const struct backup_options *options, struct backup_result *ret,
			     struct reterr *err);

#endif
