/* Parts of `protofs fsck`: the repair that other commands run unattended, and the check of a backup. */
#ifndef PROTOFS_CMD_MAINTENANCE_FSCK_H
#define PROTOFS_CMD_MAINTENANCE_FSCK_H

#include "cmd/common/key_args.h"

/*
 * Checks the structures of the store at PATH, and repairs them if a dry run shows that nothing is lost.
 * Logs its findings. Skips a store that is in use, and a cluster's member. -EBADMSG damage remains.
 * After any other error, a later attempt may succeed.
 */
[[nodiscard]] int fsck_repair_lossless(const char *path, struct reterr *err);

/* fsck_backup.c: `protofs fsck BACKUP` says whether a restore would bring everything back. */

/* The options that apply only to a backup. */
struct fsck_backup_args {
	bool given;
	uint64_t at_ns;
	struct key_args keys;
	struct settings settings; /* of a bucket */
};

/* Whether PATH is a directory, but neither a store nor the remains of one. */
bool fsck_backup_applies(const char *path);

/* NAME is a directory or a bucket's URL. Returns the exit code. */
int fsck_backup_run(const char *name, struct fsck_backup_args *args, bool json);

#endif
