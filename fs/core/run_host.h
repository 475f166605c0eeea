/* The mount as the host of the programs of `protofs run`. process/run/programs.h has the rules. */
#ifndef PROTOFS_FS_CORE_RUN_HOST_H
#define PROTOFS_FS_CORE_RUN_HOST_H

#include "process/run/programs.h"

struct fs;

/* Initializes fs.programs, which borrows MOUNTPOINT. */
void run_host_init(struct fs *fs, const char *mountpoint);

/* Whether fs_stop() was called in this role. */
bool fs_is_stopping(const struct fs *fs);

#endif
