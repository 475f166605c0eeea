/* If a full disk has kept an engine from finishing its recovery, reopens it when space is freed. */
#ifndef PROTOFS_DAEMON_STATE_SPACE_WATCH_H
#define PROTOFS_DAEMON_STATE_SPACE_WATCH_H

#include "base/thread/periodic.h"

struct space_watch {
	const char *store;
	uint64_t free_least; /* in bytes, since the start */
	unsigned polls;
	struct periodic *worker;
};

/* STORE is borrowed. Logs a failure. */
void space_watch_start(struct space_watch *watch, const char *store);
/* Accepts a zeroed WATCH. */
void space_watch_stop(struct space_watch *watch);

#endif
