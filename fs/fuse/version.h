/* Selects the libfuse API version. Include this header instead of those of libfuse. */
#ifndef PROTOFS_FS_FUSE_VERSION_H
#define PROTOFS_FS_FUSE_VERSION_H

#define FUSE_USE_VERSION 35

#include <fuse_lowlevel.h>

#include "base/reterr.h"

/* -ENOTSUP, with a warning in ERR, if the kernel is older than any that is tested. */
[[nodiscard]] int version_check_kernel(struct reterr *err);
/* -ENOTSUP: the kernel has no id-mapped FUSE mounts. */
[[nodiscard]] int version_check_idmap(struct reterr *err);

/* "libfuse 3.14.0" */
const char *version_text(void);

#endif
