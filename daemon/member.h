/* The daemon of a cluster member. */
#ifndef PROTOFS_DAEMON_MEMBER_H
#define PROTOFS_DAEMON_MEMBER_H

#include "daemon/serve.h"

/* Opens and serves the store until an unmount or a signal. Logs errors; returns the exit code. */
MUST_CHECK int member_run(struct serve *serve);

#endif
