/* What `protofs init` does, for a mount by URL. */
#ifndef PROTOFS_CMD_MOUNT_INIT_H
#define PROTOFS_CMD_MOUNT_INIT_H

#include "base/layout.h"
#include "cmd/common/key_args.h"
#include "store/attach/destination.h"
#include "store/config/options.h"

/* Builds a store in TO. May prompt. Completes the settings in OPTIONS. */
MUST_CHECK int init_store(const struct destination *to, struct options *options,
			  const struct key_args *keys, enum layout layout, struct reterr *err);

#endif
