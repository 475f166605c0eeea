/* Runs another program. */
#ifndef PROTOFS_PROCESS_SPAWN_H
#define PROTOFS_PROCESS_SPAWN_H

#include "base/attr.h"

/* Looks for ARGV[0] in PATH, and waits for its end. -EIO it has failed; other errors: it cannot be started. */
MUST_CHECK int spawn_and_wait(const char *const argv[]);

#endif
