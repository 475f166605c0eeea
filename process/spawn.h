/* Runs another program. */
#ifndef PROTOFS_PROCESS_SPAWN_H
#define PROTOFS_PROCESS_SPAWN_H

#include "base/attr.h"

/* Runs ARGV[0] from PATH and waits. -EIO: it failed; other errors: it could not be started. */
MUST_CHECK int spawn_and_wait(const char *const argv[]);
/* The same, with OUTPUT as its standard output. */
MUST_CHECK int spawn_into(const char *const argv[], int output);

#endif
