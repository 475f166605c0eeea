/* Makes a reader wait for the member's read lease (consensus/read_lease.h); see sharing.h. */
#include "cluster/sharing.h"

#include <errno.h>

#include "cluster/consensus/read_lease.h"
#include "cluster/runtime/running.h"
#include "cluster/runtime/wake.h"

constexpr int POLL_MS = 100; /* for an interrupted caller, and for the end of the role */

void cluster_use_read_leases(struct cluster *cluster, bool enabled)
{
	mutex_lock(&cluster->lock);
	cluster->core.reads.enabled = enabled;
	(void)pthread_cond_broadcast(&cluster->progress);
	mutex_unlock(&cluster->lock);
}

/* Under LOCK. */
static bool may_read(struct cluster *cluster)
{
	struct core *core = &cluster->core;

	core_set_time(core, clock_now_ms());
	if (!core->reads.enabled)
		return true;
	const uint64_t until_ms = read_lease_end(core);
	atomic_store(&cluster->read_until_ms, until_ms);
	return core->now_ms < until_ms;
}

bool cluster_has_read_lease(struct cluster *cluster)
{
	if (clock_now_ms() < atomic_load(&cluster->read_until_ms))
		return true;
	mutex_lock(&cluster->lock);
	const bool has = may_read(cluster);
	mutex_unlock(&cluster->lock);
	return has;
}

uint64_t cluster_read_lease_end(struct cluster *cluster)
{
	const uint64_t known_ms = atomic_load(&cluster->read_until_ms);

	if (known_ms >= clock_now_ms() + READ_LEASE_MS - 2 * (uint64_t)CORE_PING_MS)
		return known_ms;
	mutex_lock(&cluster->lock);
	const bool has = may_read(cluster) && cluster->core.reads.enabled;
	const uint64_t until_ms = has ? cluster->core.reads.until_ms : 0;
	mutex_unlock(&cluster->lock);
	return until_ms;
}

void cluster_prepare_acks(struct cluster *cluster, void (*prepare)(void *arg), void *arg)
{
	mutex_lock(&cluster->lock);
	cluster->acks.prepare = prepare;
	cluster->acks.arg = arg;
	while (!prepare && cluster->acks.running > 0)
		wait_until(&cluster->idle, &cluster->lock, UINT64_MAX);
	mutex_unlock(&cluster->lock);
}

int cluster_await_read_lease(struct cluster *cluster, const struct remote_caller *caller,
			     uint64_t wait_ms)
{
	const uint64_t until_ms = clock_now_ms() + wait_ms;
	int r = 0;

	mutex_lock(&cluster->lock);
	while (r == 0 && !may_read(cluster)) {
		if (cluster->barrier_stopped || !cluster->attached)
			r = -ECANCELED;
		else if (cluster->removed)
			r = -EIO;
		else if (caller->gone(caller->arg))
			r = -EINTR;
		else if (clock_now_ms() >= until_ms)
			r = -ETIMEDOUT;
		else
			wait_until(&cluster->progress, &cluster->lock, clock_now_ms() + POLL_MS);
	}
	mutex_unlock(&cluster->lock);
	return r;
}

bool cluster_is_silent(struct cluster *cluster, uint32_t node)
{
	mutex_lock(&cluster->lock);
	core_set_time(&cluster->core, clock_now_ms());
	const bool is_silent = read_lease_is_silent(&cluster->core, node);
	mutex_unlock(&cluster->lock);
	return is_silent;
}

uint64_t cluster_arrivals(struct cluster *cluster)
{
	return atomic_load(&cluster->arrivals);
}
