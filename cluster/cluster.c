/* Assembles a running member, and shuts it down. */
#include "cluster/cluster.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/cond.h"
#include "cluster/consensus/state.h"
#include "cluster/peers/peers.h"
#include "cluster/run.h"
#include "cluster/runtime/events.h"
#include "cluster/runtime/store_pin.h"
#include "cluster/runtime/wake.h"
#include "cluster/services/services.h"

const struct secret *cluster_secret(const struct cluster *cluster)
{
	return cluster->options.secret;
}

struct slice cluster_settings(struct cluster *cluster)
{
	mutex_lock(&cluster->lock);
	const struct slice settings = cluster->core.reads.enabled ? cluster->options.shared_settings
								  : cluster->options.settings;
	mutex_unlock(&cluster->lock);
	return settings;
}

void cluster_set_bucket(struct cluster *cluster, const char *cloud, struct slice settings,
			struct slice shared_settings)
{
	mutex_lock(&cluster->lock);
	cluster->options.cloud = cloud;
	cluster->options.settings = settings;
	cluster->options.shared_settings = shared_settings;
	mutex_unlock(&cluster->lock);
}

static int save_state(void *arg, const struct member_state *state)
{
	struct cluster *cluster = arg;
	struct reterr err = {};

	int r = state_write(cluster->identity.directory, state, &err);
	if (r < 0)
		cluster_report(cluster, &err);
	(void)pthread_cond_signal(&cluster->coordination.thread.wake);
	return r;
}

static void init_threads(struct cluster *cluster)
{
	mutex_init(&cluster->lock, "cluster.core");
	mutex_init(&cluster->sink_lock, "cluster.sink");
	mutex_init(&cluster->machines_file_lock, "cluster.machines_file");
	mutex_init(&cluster->clock_lock, "cluster.clock");
	mutex_init(&cluster->recorder.lock, "cluster.recorder");
	cond_init_monotonic(&cluster->recorder.thread.wake);
	cond_init_monotonic(&cluster->idle);
	cond_init_monotonic(&cluster->progress);
	cond_init_monotonic(&cluster->unlocked);
	cond_init_monotonic(&cluster->pool_free);
	cond_init_monotonic(&cluster->read_pool_free);
	cond_init_monotonic(&cluster->replicated);
	cond_init_monotonic(&cluster->clock_wake);
	cond_init_monotonic(&cluster->watchdog.thread.wake);
	cond_init_monotonic(&cluster->coordination.thread.wake);
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		cluster->clients[i].cluster = cluster;
		cluster->clients[i].slot = i;
		cond_init_monotonic(&cluster->clients[i].wake);
		cond_init_monotonic(&cluster->clients[i].pause);
	}
}

static int start_service(struct cluster *cluster, struct service_thread *thread,
			 void *(*run)(void *))
{
	const int r = -pthread_create(&thread->id, nullptr, run, cluster);

	thread->runs = r == 0;
	return r;
}

/* Requires CLOSING. */
static void stop_service(struct cluster *cluster, struct service_thread *thread)
{
	mutex_lock(&cluster->lock);
	(void)pthread_cond_signal(&thread->wake);
	mutex_unlock(&cluster->lock);
	if (thread->runs)
		(void)pthread_join(thread->id, nullptr);
}

static int start(struct cluster *cluster, struct reterr *err)
{
	cluster_clock_first_tick(cluster);
	int r = peer_servers_start(cluster);
	if (r == 0)
		r = peer_clients_start(cluster);
	if (r == 0)
		r = start_service(cluster, &cluster->watchdog.thread, watchdog_run);
	if (r == 0)
		r = start_service(cluster, &cluster->coordination.thread, coordination_run);
	if (r == 0)
		r = start_service(cluster, &cluster->recorder.thread, recorder_run);
	if (r == 0)
		r = -pthread_create(&cluster->clock, nullptr, cluster_clock_run, cluster);
	cluster->ticks = r == 0;
	return r < 0 ? reterr_set(err, r, "cannot start a thread: %s", strerror(-r)) : 0;
}

int cluster_run(const struct cluster_options *options, const struct identity *identity,
		const struct net *net, struct reterr *err, struct cluster **ret)
{
	struct member_state state;
	struct uuid random;

	int r = state_read(identity->directory, &state, err);
	if (r == 0)
		r = uuid_random(&random);
	struct cluster *cluster = calloc(1, sizeof(*cluster));
	if (!cluster)
		r = reterr_set(err, -ENOMEM, "out of memory");
	else if (r == 0)
		r = core_init(&cluster->core, identity->node, &state,
			      options->election_ms ? options->election_ms : CORE_ELECTION_MS,
			      load_le64(random.bytes + 8), clock_now_ms());
	if (!cluster || r < 0) {
		net->free(net->arg);
		free(cluster);
		return r;
	}
	cluster->options = *options;
	atomic_init(&cluster->format, options->format);
	cluster->identity = *identity;
	cluster->net = *net;
	cluster->locker.node = identity->node;
	cluster->core.save = save_state;
	cluster->core.defer_release = cluster_defer_release;
	cluster->core.save_arg = cluster;
	init_threads(cluster);
	barrier_init(cluster);
	peer_read_init(cluster);
	r = recorder_load(cluster, err);
	if (r == 0)
		r = fence_load(cluster, err);
	if (r == 0)
		r = machine_table_load(&cluster->identity, &cluster->machines, err);
	if (r == 0)
		r = start(cluster, err);
	if (r < 0) {
		cluster_close(cluster);
		return r;
	}
	*ret = cluster;
	return 0;
}

void cluster_close(struct cluster *cluster)
{
	if (!cluster)
		return;
	mutex_lock(&cluster->lock);
	cluster->closing = true;
	(void)pthread_cond_broadcast(&cluster->progress);
	mutex_unlock(&cluster->lock);
	cluster_wake_clock(cluster);
	peer_servers_stop(cluster);
	peer_clients_stop(cluster);
	stop_service(cluster, &cluster->watchdog.thread);
	stop_service(cluster, &cluster->coordination.thread);
	stop_service(cluster, &cluster->recorder.thread);
	if (cluster->ticks)
		(void)pthread_join(cluster->clock, nullptr);
	peer_read_done(cluster);
	if (cluster->net.free)
		cluster->net.free(cluster->net.arg);
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		(void)pthread_cond_destroy(&cluster->clients[i].wake);
		(void)pthread_cond_destroy(&cluster->clients[i].pause);
	}
	(void)pthread_cond_destroy(&cluster->idle);
	(void)pthread_cond_destroy(&cluster->progress);
	(void)pthread_cond_destroy(&cluster->unlocked);
	(void)pthread_cond_destroy(&cluster->pool_free);
	(void)pthread_cond_destroy(&cluster->read_pool_free);
	(void)pthread_cond_destroy(&cluster->replicated);
	(void)pthread_cond_destroy(&cluster->clock_wake);
	(void)pthread_cond_destroy(&cluster->watchdog.thread.wake);
	(void)pthread_cond_destroy(&cluster->coordination.thread.wake);
	(void)pthread_cond_destroy(&cluster->recorder.thread.wake);
	mutex_done(&cluster->recorder.lock);
	mutex_done(&cluster->clock_lock);
	mutex_done(&cluster->sink_lock);
	mutex_done(&cluster->machines_file_lock);
	mutex_done(&cluster->lock);
	core_done(&cluster->core);
	buf_done(&cluster->holds.inodes);
	free(cluster);
}
