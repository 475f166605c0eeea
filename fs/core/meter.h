/* Counts the reads, writes and fsyncs of a mount. Lock-free; an idle mount does no work for it. */
#ifndef PROTOFS_FS_CORE_METER_H
#define PROTOFS_FS_CORE_METER_H

#include <stdatomic.h>
#include <stdint.h>

#include "base/clock.h"
#include "status/activity.h"

struct fs_request;
struct load;

struct meter {
	struct load *load; /* the workers feed it */
	_Atomic uint64_t bytes_read, bytes_written;
	_Atomic uint64_t fsync_us, fsyncs[ACTIVITY_BUCKETS];
};

/* Call these before the reply, so that a caller finds its own request counted. */
void meter_read(const struct fs_request *request, uint64_t bytes);
void meter_written(const struct fs_request *request, uint64_t bytes);
/* START_US is what clock_now_us() returned before the fsync began. */
void meter_fsync(const struct fs_request *request, uint64_t start_us);

#endif
