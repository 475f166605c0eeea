/* What `protofs clone` does, for a mount by URL and the recovery of a cluster. */
#ifndef PROTOFS_CMD_BACKUP_CLONE_H
#define PROTOFS_CMD_BACKUP_CLONE_H

#include "cmd/common/key_args.h"

/*
 * Creates a clone in PATH of the cloud in SETTINGS, and completes them. May prompt, unless SETTINGS
 * already hold the bucket's key. NODE may be 0 for the default.
 */
[[nodiscard]] int clone_store(const char *path, uint32_t node, struct settings *settings,
			      const struct key_args *keys, struct reterr *err);

/* Returns once the bucket has a manifest of the clone in PATH, which fences the previous owner. */
[[nodiscard]] int clone_take_over(const char *path, const struct settings *settings,
				  struct reterr *err);

#endif
