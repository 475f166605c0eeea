/* The activity counters of a mount; see meter.h. */
#include "fs/core/meter.h"

#include "fs/core/core.h"
#include "status/cloud.h"

static void add(_Atomic uint64_t *counter, uint64_t amount)
{
	(void)atomic_fetch_add_explicit(counter, amount, memory_order_relaxed);
}

/* Watching a mount must not make it look busy. */
static bool is_control_file(uint64_t id)
{
	return id >= NODE_FIXED_FREE && id < NODE_VIEWS;
}

void meter_read(const struct fs_request *request, uint64_t bytes)
{
	if (!is_control_file(request->id))
		add(&request->fs->meter.bytes_read, bytes);
}

void meter_written(const struct fs_request *request, uint64_t bytes)
{
	if (!is_control_file(request->id))
		add(&request->fs->meter.bytes_written, bytes);
}

void meter_fsync(const struct fs_request *request, uint64_t start_us)
{
	struct meter *meter = &request->fs->meter;
	const uint64_t latency_us = clock_now_us() - start_us;

	add(&meter->fsync_us, latency_us);
	add(&meter->fsyncs[activity_bucket(latency_us)], 1);
}

void fs_activity(struct fs *fs, struct activity *ret)
{
	const struct fs_cloud *cloud = fs->options.cloud;
	struct cloud_status status = {};

	if (cloud)
		cloud->status(cloud->arg, &status);
	*ret = (struct activity){
		.mounted_ns = fs->started_ns,
		.time_ms = clock_now_ms(),
		.bytes_read = atomic_load(&fs->meter.bytes_read),
		.bytes_written = atomic_load(&fs->meter.bytes_written),
		.bytes_uploaded = status.remote.bytes_sent,
		.bytes_downloaded = status.remote.bytes_received,
		.fsync_us = atomic_load(&fs->meter.fsync_us),
	};
	for (size_t i = 0; i < ACTIVITY_BUCKETS; i++)
		ret->fsyncs[i] = atomic_load(&fs->meter.fsyncs[i]);
}
