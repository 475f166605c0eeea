/* Drives the core's timers, polls the services, and calls the daemon back. */
#include "cluster/run.h"

#include "cluster/peers/peers.h"
#include "cluster/runtime/events.h"
#include "cluster/runtime/store_pin.h"
#include "cluster/runtime/wake.h"
#include "cluster/services/services.h"

static void wait_for_clock(struct cluster *cluster, uint64_t until_ms)
{
	mutex_lock(&cluster->clock_lock);
	if (!cluster->clock_due)
		wait_until(&cluster->clock_wake, &cluster->clock_lock, until_ms);
	cluster->clock_due = false;
	mutex_unlock(&cluster->clock_lock);
}

static enum cluster_role role_of(const struct cluster *cluster)
{
	return cluster->core.phase == CORE_LEADER ? CLUSTER_LEADER : CLUSTER_FOLLOWER;
}

enum cluster_role cluster_role(struct cluster *cluster)
{
	mutex_lock(&cluster->lock);
	enum cluster_role role = role_of(cluster);
	mutex_unlock(&cluster->lock);
	return role;
}

static bool must_notify(const struct cluster *cluster)
{
	return cluster->attached && !cluster->notified &&
	       (cluster->attached_role != role_of(cluster) || cluster->promoted != 0);
}

/* Flushes the fetched data and becomes the leader. Under LOCK, released during the flush. */
static void finish_catch_up(struct cluster *cluster)
{
	struct reterr err = {};
	struct store_pin store;
	int r = 0;

	mutex_assert_held(&cluster->lock);
	if (!core_has_caught_up(&cluster->core))
		return;
	mutex_unlock(&cluster->lock);
	cluster_pin_store(cluster, &store);
	if (store.sink)
		r = store.sink->ops->commit(store.sink, &err);
	cluster_unpin_store(cluster, &store);
	mutex_lock(&cluster->lock);
	if (r < 0 && core_is_catching_up(&cluster->core))
		core_resign(&cluster->core, CORE_CANNOT_STORE);
	else if (core_has_caught_up(&cluster->core))
		core_finish_catch_up(&cluster->core);
	if (r < 0)
		cluster_report(cluster, &err);
}

/* Under LOCK. Passes store changes to the core, rate-limited. Returns the next deadline. */
static uint64_t take_changes(struct cluster *cluster, uint64_t due_ms)
{
	uint64_t next_ms = cluster->scanned_ms + CORE_SCAN_MS, time_ms = clock_now_ms();

	mutex_assert_held(&cluster->lock);
	if (!atomic_load(&cluster->changed))
		return due_ms;
	if (time_ms < next_ms)
		return next_ms < due_ms ? next_ms : due_ms;
	atomic_store(&cluster->changed, false);
	cluster->scanned_ms = time_ms;
	cluster->core.changed = true;
	cluster_wake_all_clients(cluster);
	return due_ms;
}

void *cluster_clock_run(void *arg)
{
	struct cluster *cluster = arg;

	mutex_lock(&cluster->lock);
	while (!cluster->closing) {
		uint64_t due_ms;
		cluster_release_points(cluster);
		peer_clients_poll(cluster);
		core_tick(&cluster->core, clock_now_ms(), &due_ms);
		cluster_wake_clients(cluster);
		finish_catch_up(cluster);
		due_ms = take_changes(cluster, due_ms);
		notices_report(cluster);
		transfer_if_full(cluster);
		watchdog_check(cluster);
		if (cluster_wake_all_but_clock(cluster))
			due_ms = clock_now_ms() + 1; /* not at once, or catch-up would spin */
		bool notifies = must_notify(cluster);
		cluster->notified |= notifies;
		mutex_unlock(&cluster->lock);
		if (notifies && cluster->options.role_changed)
			cluster->options.role_changed(cluster->options.arg);
		cluster_deliver_events(cluster);
		wait_for_clock(cluster, due_ms);
		mutex_lock(&cluster->lock);
	}
	mutex_unlock(&cluster->lock);
	return nullptr;
}

void cluster_clock_first_tick(struct cluster *cluster)
{
	uint64_t due_ms;

	mutex_lock(&cluster->lock);
	core_tick(&cluster->core, clock_now_ms(), &due_ms);
	finish_catch_up(cluster);
	mutex_unlock(&cluster->lock);
}
