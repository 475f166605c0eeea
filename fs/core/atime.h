/*
 * Whether reads update access times, which they do not under noatime or ro. FUSE does not report
 * these flags, and a remount can change them, so they are read from the mount table.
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
