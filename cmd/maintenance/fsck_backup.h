/* protofs fsck BACKUP: says whether a restore would bring everything back. */
#ifndef PROTOFS_CMD_MAINTENANCE_FSCK_BACKUP_H
#define PROTOFS_CMD_MAINTENANCE_FSCK_BACKUP_H

#include "cmd/common/key_args.h"

/* The options that apply only to a backup. */
struct fsck_backup_args {
	bool given;
	uint64_t at_ns;
	struct key_args keys;
	struct settings settings; /* of a bucket */
};

/* Returns whether KEY is one of them. */
bool fsck_backup_parse(int key, char *arg, struct argp_state *state, struct fsck_backup_args *args);

/* Whether PATH is a directory, but neither a store nor the remains of one. */
bool fsck_backup_applies(const char *path);

/* NAME is a directory or a bucket's URL. Returns the exit code. */
int fsck_backup_run(const char *name, struct fsck_backup_args *args, bool json);

#endif
