/* Decides which quorum waits are over. */
#include "cluster/runtime/waiters.h"

#include "cluster/consensus/read_lease.h"

bool cluster_accepts_writes(const struct cluster *cluster)
{
	return cluster->core.phase == CORE_LEADER && cluster->attached &&
	       cluster->attached_role == CLUSTER_LEADER;
}

/* Committed data stays committed, so lengths that have passed are not checked again. */
bool waiter_is_committed(struct cluster *cluster, struct waiter *waiter)
{
	if (waiter->point != 0)
		return cluster->core.point_committed >= waiter->point;
	if (waiter->root != 0)
		return core_committed_root(&cluster->core) >= waiter->root;
	while (waiter->done < waiter->count) {
		const struct remote_length *length = &waiter->lengths[waiter->done];
		if (core_committed_length(&cluster->core, &length->segment) < length->length)
			return false;
		waiter->done++;
	}
	return true;
}

bool waiter_is_over(struct cluster *cluster, struct waiter *waiter)
{
	return !cluster_accepts_writes(cluster) || cluster->core.state.term != waiter->term ||
	       cluster->barrier_stopped || waiter_is_committed(cluster, waiter);
}

static bool is_worth_waking(struct cluster *cluster, struct waiter *waiter)
{
	return waiter_is_over(cluster, waiter) &&
	       !(waiter->awaits_readers &&
		 read_lease_is_awaited(&cluster->core, waiter->lengths, waiter->count));
}

static struct sleeper *take(struct cluster *cluster, bool all)
{
	struct sleeper *woken = nullptr;

	for (struct waiter *waiter = cluster->waiters; waiter; waiter = waiter->next) {
		if (!waiter->woken && (all || is_worth_waking(cluster, waiter))) {
			waiter->woken = true;
			sleepers_add(&woken, &waiter->sleeper);
		}
	}
	return woken;
}

struct sleeper *waiters_take_all(struct cluster *cluster)
{
	return take(cluster, true);
}

struct sleeper *waiters_take_finished(struct cluster *cluster)
{
	return take(cluster, false);
}

void waiters_wake_finished(struct cluster *cluster)
{
	sleepers_wake(waiters_take_finished(cluster));
}
