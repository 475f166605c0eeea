/* What `protofs init` does, for a mount by URL. */
#ifndef PROTOFS_CMD_MOUNT_INIT_H
#define PROTOFS_CMD_MOUNT_INIT_H

#include "base/layout.h"
#include "cmd/common/key_args.h"
#include "store/attach/destination.h"

/* Builds a store with the default geometry in TO. May prompt. Completes SETTINGS. */
MUST_CHECK int init_store(const struct destination *to, struct settings *settings,
			  const struct key_args *keys, enum layout layout, bool portable,
			  struct reterr *err);

#endif
