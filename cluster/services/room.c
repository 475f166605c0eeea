/* Tells the leader's tree how much a majority can store; see consensus/room.h. */
#include "cluster/consensus/room.h"

#include "base/thread/waiting.h"
#include "cluster/runtime/waiters.h"
#include "cluster/runtime/wake.h"

constexpr int POLL_MS = 10;
constexpr int WAIT_MS = 10000;

/* Under LOCK. Returns whether this member serves as the leader. */
static bool estimate(struct cluster *cluster, struct majority_room *ret)
{
	struct core *core = &cluster->core;

	*ret = (struct majority_room){.size = ROOM_UNLIMITED};
	if (!cluster_accepts_writes(cluster) || cluster->barrier_stopped ||
	    cluster_config_majority(&core->state.config) == 1)
		return false;
	core_set_time(core, clock_now_ms());
	core_scan(core);
	cluster_wake_clients(cluster);
	room_of_majority(core, ret);
	return true;
}

void cluster_room(struct cluster *cluster, bool waits, struct majority_room *ret)
{
	const uint64_t until_ms = clock_now_ms() + WAIT_MS;

	if (waits)
		waiting_begin();
	mutex_lock(&cluster->lock);
	waits &= estimate(cluster, ret);
	const struct room_mark wanted = room_mark_now(&cluster->core);
	while (waits && (ret->is_pending || room_ask(&cluster->core, &wanted))) {
		cluster_wake_all_clients(cluster);
		mutex_unlock(&cluster->lock);
		clock_sleep_ms(POLL_MS);
		waits = clock_now_ms() < until_ms && !waiting_is_abandoned();
		mutex_lock(&cluster->lock);
		waits &= estimate(cluster, ret);
	}
	mutex_unlock(&cluster->lock);
}
