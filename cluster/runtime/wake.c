/* Signals the condition variables of a running member. */
#include "cluster/runtime/wake.h"

#include "cluster/runtime/waiters.h"

void wait_until(pthread_cond_t *cond, struct mutex *lock, uint64_t until_ms)
{
	struct timespec until = {.tv_sec = (time_t)(until_ms / 1000),
				 .tv_nsec = (long)(until_ms % 1000) * 1000000};

	if (until_ms == UINT64_MAX)
		cond_wait(cond, lock);
	else
		(void)cond_timedwait(cond, lock, &until);
}

void cluster_wake_clock(struct cluster *cluster)
{
	mutex_lock(&cluster->clock_lock);
	cluster->clock_due = true;
	(void)pthread_cond_signal(&cluster->clock_wake);
	mutex_unlock(&cluster->clock_lock);
}

void cluster_wake_clients(struct cluster *cluster)
{
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		if (core_has_work(&cluster->core, cluster->core.peers[i].node))
			(void)pthread_cond_signal(&cluster->clients[i].wake);
}

void cluster_wake_all_clients(struct cluster *cluster)
{
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		(void)pthread_cond_signal(&cluster->clients[i].wake);
}

bool cluster_wake_all_but_clock(struct cluster *cluster)
{
	waiters_wake_finished(cluster);
	(void)pthread_cond_broadcast(&cluster->progress);
	if (cluster->phase == cluster->core.phase && cluster->term == cluster->core.state.term &&
	    cluster->core.phase != CORE_CATCH_UP)
		return false;
	cluster->phase = cluster->core.phase;
	cluster->term = cluster->core.state.term;
	cluster_wake_all_clients(cluster);
	return true;
}

void cluster_wake_threads(struct cluster *cluster)
{
	if (cluster_wake_all_but_clock(cluster))
		cluster_wake_clock(cluster);
}
