/*
 * Asks the bucket whether a segment's objects have checksums, before the engine drops its own. A
 * bucket that was copied without metadata has them only for later uploads.
 */
#ifndef PROTOFS_STORE_REMOTE_SHED_PROBE_H
#define PROTOFS_STORE_REMOTE_SHED_PROBE_H

#include "base/thread/periodic.h"
#include "base/uuid.h"

struct store_cloud;

/* Guarded by the cloud's engine_lock. */
struct shed_probe {
	struct periodic *worker; /* starts with the first question */
	bool stopped;
	struct uuid segment;
	int verdict; /* on SEGMENT, as store_cloud_verifies() returns it */
};

/* Waits for a running request. The engine must still be open. */
void shed_probe_stop(struct store_cloud *cloud);

#endif
