/* Waits for the upload of a mounted store: `protofs flush` and `protofs umount --flush`. */
#ifndef PROTOFS_ADMIN_TARGET_FLUSH_H
#define PROTOFS_ADMIN_TARGET_FLUSH_H

#include "base/attr.h"

/* Shows progress, logs any failure, and returns an exit code. A signal ends only the wait. */
MUST_CHECK int flush_mount(const char *mountpoint);

#endif
