/*
 * A leader with a hung disk sees no error and still sends heartbeats, so no failover would happen.
 * The watchdog periodically fsyncs a directory, and the clock thread times the call.
 */
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cluster/running.h"

/* A failover invalidates open files, so a merely busy disk must not trigger one. */
enum { PULSE_MS = 5000, HANGS_MS = 20000 };

/* The new timestamp gives fsync something to write. I/O errors are left to the engine. */
static void flush_directory(const char *path)
{
	int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	if (fd < 0)
		return;
	(void)futimens(fd, NULL);
	(void)!fsync(fd);
	(void)close(fd);
}

/* Under LOCK. */
static bool could_give_way(const struct cluster *cluster)
{
	return cluster->core.phase == CORE_LEADS && core_others_can_elect(&cluster->core);
}

static void *run_pulse(void *arg)
{
	struct cluster *cluster = arg;
	struct pulse *pulse = &cluster->pulse;

	(void)pthread_mutex_lock(&cluster->lock);
	while (!cluster->closing) {
		wait_until(&pulse->wake, &cluster->lock, clock_now_ms() + PULSE_MS);
		if (cluster->closing || !could_give_way(cluster))
			continue;
		pulse->began_ms = clock_now_ms();
		(void)pthread_mutex_unlock(&cluster->lock);
		flush_directory(cluster->identity.directory);
		(void)pthread_mutex_lock(&cluster->lock);
		pulse->began_ms = 0;
	}
	(void)pthread_mutex_unlock(&cluster->lock);
	return NULL;
}

int pulse_start(struct cluster *cluster)
{
	int r = -pthread_create(&cluster->pulse.thread, NULL, run_pulse, cluster);

	cluster->pulse.runs = r == 0;
	return r;
}

void pulse_stop(struct cluster *cluster)
{
	(void)pthread_mutex_lock(&cluster->lock);
	(void)pthread_cond_signal(&cluster->pulse.wake);
	(void)pthread_mutex_unlock(&cluster->lock);
	if (cluster->pulse.runs)
		(void)pthread_join(cluster->pulse.thread, NULL);
}

void pulse_check(struct cluster *cluster)
{
	const uint64_t began_ms = cluster->pulse.began_ms;
	struct reterr err;

	if (began_ms == 0 || clock_now_ms() - began_ms < HANGS_MS || !could_give_way(cluster))
		return;
	core_step_down(&cluster->core);
	(void)reterr_set(&err, -ETIMEDOUT,
			 "the disk of this member has not answered for %d seconds, so the others "
			 "elect another writer. Look at the disk",
			 HANGS_MS / 1000);
	cluster_report(cluster, &err);
}
