/* Lends the store to the member for one role, and takes it back. */
#include "cluster/peers/peers.h"
#include "cluster/runtime/store_pin.h"
#include "cluster/runtime/waiters.h"
#include "cluster/runtime/wake.h"

/* Called with store locks held, so it must not take LOCK. */
static void store_changed(void *arg)
{
	struct cluster *cluster = arg;

	if (!atomic_exchange(&cluster->changed, true))
		cluster_wake_clock(cluster);
}

void cluster_attach(struct cluster *cluster, enum cluster_role role, struct segment_source *source,
		    struct segment_sink *sink)
{
	source->ops->listen(source, store_changed, cluster);
	mutex_lock(&cluster->lock);
	cluster->source = source;
	cluster->sink = role == CLUSTER_LEADER ? nullptr : sink;
	cluster->attached = true;
	cluster->barrier_stopped = false; /* a stop applies to one role */
	cluster->attached_role = role;
	cluster->notified = false;
	core_attach(&cluster->core, source, role == CLUSTER_LEADER);
	cluster_wake_all_clients(cluster);
	mutex_unlock(&cluster->lock);
	cluster_wake_clock(cluster);
}

void cluster_set_needs_room(struct cluster *cluster, bool needs_room)
{
	mutex_lock(&cluster->lock);
	core_set_time(&cluster->core, clock_now_ms());
	core_set_needs_room(&cluster->core, needs_room);
	mutex_unlock(&cluster->lock);
	cluster_wake_clock(cluster);
}

void cluster_serve(struct cluster *cluster, struct request_server *server)
{
	mutex_lock(&cluster->lock);
	cluster->server = server;
	atomic_store(&cluster->serves, server != nullptr);
	mutex_unlock(&cluster->lock);
}

/* Under LOCK. Shuts all links, so that a send to a stalled peer cannot pin the store. */
static void cut_users(struct cluster *cluster)
{
	mutex_assert_held(&cluster->lock);
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		if (cluster->clients[i].link)
			cluster->clients[i].link->ops->shut(cluster->clients[i].link);
	for (struct peer_server *a = cluster->servers; a; a = a->next)
		a->link->ops->shut(a->link);
}

void cluster_detach(struct cluster *cluster)
{
	constexpr int PATIENCE_MS = 500;
	uint64_t until_ms = clock_now_ms() + PATIENCE_MS;

	mutex_lock(&cluster->lock);
	struct segment_source *source = cluster->source;
	cluster->source = nullptr;
	cluster->sink = nullptr;
	cluster->attached = false;
	atomic_store(&cluster->serves, false);
	forward_close(cluster);
	core_attach(&cluster->core, nullptr, false);
	atomic_store(&cluster->read_until_ms, 0);
	waiters_wake_finished(cluster);
	cluster_release_points(cluster);
	while (cluster->users > 0 && clock_now_ms() < until_ms)
		wait_until(&cluster->idle, &cluster->lock, until_ms);
	if (cluster->users > 0)
		cut_users(cluster);
	while (cluster->users > 0)
		wait_until(&cluster->idle, &cluster->lock, UINT64_MAX);
	mutex_unlock(&cluster->lock);
	if (source)
		source->ops->listen(source, nullptr, nullptr);
}
