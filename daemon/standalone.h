/* The daemon of a store outside a cluster. */
#ifndef PROTOFS_DAEMON_STANDALONE_H
#define PROTOFS_DAEMON_STANDALONE_H

#include "daemon/serve.h"

/* Opens and serves the store until an unmount or a signal. Logs errors; returns the exit code. */
MUST_CHECK int standalone_run(struct serve *serve);

#endif
