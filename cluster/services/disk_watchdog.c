/*
 * A leader with a hung disk sees no error and still sends heartbeats, so no failover would happen.
 * The watchdog periodically fsyncs a directory, and the clock thread times the call.
 */
#include "cluster/services/services.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cluster/consensus/coordination.h"
#include "cluster/runtime/events.h"
#include "cluster/runtime/wake.h"

constexpr int PROBE_MS = 5000;

/* The new timestamp gives fsync something to write. I/O errors are left to the engine. */
static void flush_directory(const char *path)
{
	int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	if (fd < 0)
		return;
	(void)futimens(fd, nullptr);
	(void)fsync(fd);
	(void)close(fd);
}

static bool can_fail_over(const struct cluster *cluster)
{
	const struct core *core = &cluster->core;

	mutex_assert_held(&cluster->lock);
	return core->phase == CORE_LEADER &&
	       (core_is_paired(core) ? core_has_majority(core) : core_others_can_elect(core));
}

void *watchdog_run(void *arg)
{
	struct cluster *cluster = arg;
	struct watchdog *watchdog = &cluster->watchdog;

	mutex_lock(&cluster->lock);
	while (!cluster->closing) {
		wait_until(&watchdog->thread.wake, &cluster->lock, clock_now_ms() + PROBE_MS);
		if (cluster->closing || !can_fail_over(cluster))
			continue;
		watchdog->began_ms = clock_now_ms();
		mutex_unlock(&cluster->lock);
		flush_directory(cluster->identity.directory);
		mutex_lock(&cluster->lock);
		watchdog->began_ms = 0;
	}
	mutex_unlock(&cluster->lock);
	return nullptr;
}

void watchdog_check(struct cluster *cluster)
{
	const uint64_t began_ms = cluster->watchdog.began_ms;
	struct reterr err;

	mutex_assert_held(&cluster->lock);
	if (began_ms == 0 || clock_now_ms() - began_ms < DISK_HANGS_MS || !can_fail_over(cluster))
		return;
	core_step_down(&cluster->core);
	(void)reterr_set(&err, -ETIMEDOUT,
			 "the disk of this member has not answered for %d seconds, so the "
			 "others elect another leader. Check the disk",
			 DISK_HANGS_MS / 1000);
	cluster_report(cluster, &err);
}
