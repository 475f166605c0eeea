/*
 * Whether reading changes access times on the mount: not if it is mounted noatime or read-only. The kernel does not tell the
 * daemon, and a remount can change it. So this file reads what /proc says.
 */
#ifndef PROTOFS_FS_CORE_ATIME_H
#define PROTOFS_FS_CORE_ATIME_H

#include <stdbool.h>
#include <sys/types.h>

#include "base/attr.h"

struct atime_mode;

MUST_CHECK int atime_mode_new(struct atime_mode **ret);
void atime_mode_free(struct atime_mode *mode); /* accepts NULL */

/* DEVICE is that of the mount. Any thread. */
bool atime_is_kept(struct atime_mode *mode, dev_t device);

#endif
