/* Waits for the upload of a mounted store: `protofs flush` and `protofs umount --flush`. */
#ifndef PROTOFS_ADMIN_TARGET_FLUSH_H
#define PROTOFS_ADMIN_TARGET_FLUSH_H

#include <stdint.h>

#include "process/json_reader.h"

enum flush_mode { FLUSH_ONLY, FLUSH_FOR_UNMOUNT /* includes the checkpoint of the unmount */ };

/* Shows progress, logs any failure, and returns an exit code. A signal ends only the wait. */
[[nodiscard]] int flush_mount(const char *mountpoint, enum flush_mode mode);
/* Whether CLOUD, that member of stats.json, shows an upload that fails or is paused. */
bool flush_is_stalled(yajl_val cloud);

#endif
