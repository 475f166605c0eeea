/* What `protofs clone` does, for a mount by URL. */
#ifndef PROTOFS_CMD_CLONE_H
#define PROTOFS_CMD_CLONE_H

#include "cmd/key_args.h"

/*
 * Creates a clone in PATH of the cloud in SETTINGS, and completes them. May prompt, unless SETTINGS
 * already hold the bucket's key.
 */
MUST_CHECK int clone_store(const char *path, struct settings *settings, const struct key_args *keys,
			   struct reterr *err);

#endif
