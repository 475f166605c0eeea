/* A running member: startup, shutdown, attaching the store, and the clock thread. */
#include "cluster/cluster.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/cond.h"
#include "cluster/consensus/state.h"
#include "cluster/runtime/running.h"

void wait_until(pthread_cond_t *cond, pthread_mutex_t *lock, uint64_t until_ms)
{
	struct timespec until = {.tv_sec = (time_t)(until_ms / 1000),
				 .tv_nsec = (long)(until_ms % 1000) * 1000000};

	if (until_ms == UINT64_MAX)
		(void)pthread_cond_wait(cond, lock);
	else
		(void)pthread_cond_timedwait(cond, lock, &until);
}

/* ---- Background events ----------------------------------------------------------------------- */

void cluster_report(struct cluster *cluster, const struct reterr *what)
{
	struct event *event = &cluster->events[0];
	uint64_t time_ms = clock_now_ms();
	bool known = false;

	(void)pthread_mutex_lock(&cluster->clock_lock);
	for (unsigned i = 0; i < EVENTS_MAX; i++) {
		struct event *other = &cluster->events[i];
		known |= strcmp(other->what.text, what->text) == 0 &&
			 time_ms < other->time_ms + EVENT_AGAIN_MS;
		if (other->time_ms < event->time_ms)
			event = other;
	}
	if (!known) {
		*event = (struct event){.what = *what, .time_ms = time_ms, .due = true};
		cluster->clock_due = true;
		(void)pthread_cond_signal(&cluster->clock_wake);
	}
	(void)pthread_mutex_unlock(&cluster->clock_lock);
}

void cluster_lost(struct cluster *cluster, const struct link *link, int r, struct reterr *err)
{
	if (r == 0 || r == -EPIPE || r == -ESTALE || r == -ETIMEDOUT)
		return;
	if (err->text[0] == '\0')
		(void)reterr_set(err, r, "the connection with member %u has failed: %s", link->peer,
				 strerror(-r));
	cluster_report(cluster, err);
}

static void report_events(struct cluster *cluster)
{
	for (unsigned i = 0; i < EVENTS_MAX; i++) {
		(void)pthread_mutex_lock(&cluster->clock_lock);
		struct event event = cluster->events[i];
		cluster->events[i].due = false;
		(void)pthread_mutex_unlock(&cluster->clock_lock);
		if (event.due && cluster->options.report)
			cluster->options.report(cluster->options.arg, &event.what);
	}
}

/* ---- The clock ------------------------------------------------------------------------------- */

void cluster_wake_clock(struct cluster *cluster)
{
	(void)pthread_mutex_lock(&cluster->clock_lock);
	cluster->clock_due = true;
	(void)pthread_cond_signal(&cluster->clock_wake);
	(void)pthread_mutex_unlock(&cluster->clock_lock);
}

static void wait_for_clock(struct cluster *cluster, uint64_t until_ms)
{
	(void)pthread_mutex_lock(&cluster->clock_lock);
	if (!cluster->clock_due)
		wait_until(&cluster->clock_wake, &cluster->clock_lock, until_ms);
	cluster->clock_due = false;
	(void)pthread_mutex_unlock(&cluster->clock_lock);
}

static enum cluster_role role_of(const struct cluster *cluster)
{
	return cluster->core.phase == CORE_LEADER ? CLUSTER_LEADER : CLUSTER_FOLLOWER;
}

static bool must_notify(const struct cluster *cluster)
{
	return cluster->attached && !cluster->notified &&
	       (cluster->attached_role != role_of(cluster) || cluster->promoted != 0);
}

/* Returns whether the clock thread has work too. */
static bool wake_all_but_clock(struct cluster *cluster)
{
	barrier_check(cluster);
	(void)pthread_cond_broadcast(&cluster->progress);
	if (cluster->phase == cluster->core.phase && cluster->term == cluster->core.state.term &&
	    cluster->core.phase != CORE_CATCH_UP)
		return false;
	cluster->phase = cluster->core.phase;
	cluster->term = cluster->core.state.term;
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		(void)pthread_cond_signal(&cluster->clients[i].wake);
	return true;
}

void cluster_wake_threads(struct cluster *cluster)
{
	if (wake_all_but_clock(cluster))
		cluster_wake_clock(cluster);
}

/* Flushes the fetched data and becomes the leader. Under LOCK, released during the flush. */
static void finish_catch_up(struct cluster *cluster)
{
	struct reterr err = {0};
	struct store_pin store;
	int r = 0;

	if (!core_has_caught_up(&cluster->core))
		return;
	(void)pthread_mutex_unlock(&cluster->lock);
	cluster_pin_store(cluster, &store);
	if (store.sink)
		r = store.sink->ops->commit(store.sink, &err);
	cluster_unpin_store(cluster, &store);
	(void)pthread_mutex_lock(&cluster->lock);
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

	if (!atomic_load(&cluster->changed))
		return due_ms;
	if (time_ms < next_ms)
		return next_ms < due_ms ? next_ms : due_ms;
	atomic_store(&cluster->changed, false);
	cluster->scanned_ms = time_ms;
	cluster->core.changed = true;
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		(void)pthread_cond_signal(&cluster->clients[i].wake);
	return due_ms;
}

/* Under LOCK. */
static int defer_release(void *arg, struct segment_source *source, const struct source_point *point)
{
	struct cluster *cluster = arg;
	struct spent_point *spent = malloc(sizeof(*spent));

	if (!spent)
		return -ENOMEM;
	*spent = (struct spent_point){.source = source, .point = *point, .next = cluster->spent};
	cluster->spent = spent;
	cluster->users++;
	cluster_wake_clock(cluster);
	return 0;
}

/* Under LOCK, which is released while files are deleted. */
static void release_points(struct cluster *cluster)
{
	while (cluster->spent) {
		struct spent_point *spent = cluster->spent;
		struct store_pin store = {.source = spent->source};
		cluster->spent = spent->next;
		(void)pthread_mutex_unlock(&cluster->lock);
		store.source->ops->point_release(store.source, &spent->point);
		free(spent);
		cluster_unpin_store(cluster, &store);
		(void)pthread_mutex_lock(&cluster->lock);
	}
}

static void *run_clock(void *arg)
{
	struct cluster *cluster = arg;

	(void)pthread_mutex_lock(&cluster->lock);
	while (!cluster->closing) {
		uint64_t due_ms;
		release_points(cluster);
		peer_clients_poll(cluster);
		core_tick(&cluster->core, clock_now_ms(), &due_ms);
		peer_clients_wake(cluster);
		finish_catch_up(cluster);
		due_ms = take_changes(cluster, due_ms);
		notices_report(cluster);
		transfer_if_full(cluster);
		watchdog_check(cluster);
		if (wake_all_but_clock(cluster))
			due_ms = clock_now_ms() + 1; /* not at once, or catch-up would spin */
		bool notifies = must_notify(cluster);
		cluster->notified |= notifies;
		(void)pthread_mutex_unlock(&cluster->lock);
		if (notifies && cluster->options.role_changed)
			cluster->options.role_changed(cluster->options.arg);
		report_events(cluster);
		wait_for_clock(cluster, due_ms);
		(void)pthread_mutex_lock(&cluster->lock);
	}
	(void)pthread_mutex_unlock(&cluster->lock);
	return NULL;
}

/* ---- The store ------------------------------------------------------------------------------- */

/* Called with store locks held, so it must not take LOCK. */
static void store_changed(void *arg)
{
	struct cluster *cluster = arg;

	if (!atomic_exchange(&cluster->changed, true))
		cluster_wake_clock(cluster);
}

void cluster_pin_store(struct cluster *cluster, struct store_pin *ret)
{
	(void)pthread_mutex_lock(&cluster->lock);
	*ret = (struct store_pin){.source = cluster->source, .sink = cluster->sink};
	cluster->users += ret->source != NULL;
	(void)pthread_mutex_unlock(&cluster->lock);
}

void cluster_unpin_store(struct cluster *cluster, struct store_pin *use)
{
	if (!use->source)
		return;
	(void)pthread_mutex_lock(&cluster->lock);
	if (--cluster->users == 0)
		(void)pthread_cond_broadcast(&cluster->idle);
	(void)pthread_mutex_unlock(&cluster->lock);
	*use = (struct store_pin){0};
}

void cluster_attach(struct cluster *cluster, enum cluster_role role, struct segment_source *source,
		    struct segment_sink *sink)
{
	source->ops->listen(source, store_changed, cluster);
	(void)pthread_mutex_lock(&cluster->lock);
	cluster->source = source;
	cluster->sink = role == CLUSTER_LEADER ? NULL : sink;
	cluster->attached = true;
	cluster->barrier_stopped = false; /* a stop applies to one role */
	cluster->attached_role = role;
	cluster->notified = false;
	core_attach(&cluster->core, source, role == CLUSTER_LEADER);
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		(void)pthread_cond_signal(&cluster->clients[i].wake);
	(void)pthread_mutex_unlock(&cluster->lock);
	cluster_wake_clock(cluster);
}

void cluster_set_needs_room(struct cluster *cluster, bool needs_room)
{
	(void)pthread_mutex_lock(&cluster->lock);
	core_set_time(&cluster->core, clock_now_ms());
	core_set_needs_room(&cluster->core, needs_room);
	(void)pthread_mutex_unlock(&cluster->lock);
	cluster_wake_clock(cluster);
}

void cluster_serve(struct cluster *cluster, struct request_server *server)
{
	(void)pthread_mutex_lock(&cluster->lock);
	cluster->server = server;
	atomic_store(&cluster->serves, server != NULL);
	(void)pthread_mutex_unlock(&cluster->lock);
}

/* Under LOCK. Shuts all links, so that a send to a stalled peer cannot pin the store. */
static void cut_users(struct cluster *cluster)
{
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		if (cluster->clients[i].link)
			cluster->clients[i].link->ops->shut(cluster->clients[i].link);
	for (struct peer_server *a = cluster->servers; a; a = a->next)
		a->link->ops->shut(a->link);
}

void cluster_detach(struct cluster *cluster)
{
	enum { PATIENCE_MS = 500 };
	uint64_t until_ms = clock_now_ms() + PATIENCE_MS;

	(void)pthread_mutex_lock(&cluster->lock);
	struct segment_source *source = cluster->source;
	cluster->source = NULL;
	cluster->sink = NULL;
	cluster->attached = false;
	atomic_store(&cluster->serves, false);
	forward_close(cluster);
	core_attach(&cluster->core, NULL, false);
	barrier_check(cluster);
	release_points(cluster);
	while (cluster->users > 0 && clock_now_ms() < until_ms)
		wait_until(&cluster->idle, &cluster->lock, until_ms);
	if (cluster->users > 0)
		cut_users(cluster);
	while (cluster->users > 0)
		wait_until(&cluster->idle, &cluster->lock, UINT64_MAX);
	(void)pthread_mutex_unlock(&cluster->lock);
	if (source)
		source->ops->listen(source, NULL, NULL);
}

enum cluster_role cluster_role(struct cluster *cluster)
{
	(void)pthread_mutex_lock(&cluster->lock);
	enum cluster_role role = role_of(cluster);
	(void)pthread_mutex_unlock(&cluster->lock);
	return role;
}

const struct secret *cluster_secret(const struct cluster *cluster)
{
	return cluster->options.secret;
}

struct slice cluster_settings(const struct cluster *cluster)
{
	return cluster->options.settings;
}

/* ---- Start and end --------------------------------------------------------------------------- */

static int save_state(void *arg, const struct member_state *state)
{
	struct cluster *cluster = arg;
	struct reterr err = {0};

	int r = state_write(cluster->identity.directory, state, &err);
	if (r < 0)
		cluster_report(cluster, &err);
	(void)pthread_cond_signal(&cluster->coordination.wake);
	return r;
}

static void init_threads(struct cluster *cluster)
{
	(void)pthread_mutex_init(&cluster->lock, NULL);
	(void)pthread_mutex_init(&cluster->sink_lock, NULL);
	(void)pthread_mutex_init(&cluster->clock_lock, NULL);
	(void)pthread_mutex_init(&cluster->recorder.lock, NULL);
	cond_init_monotonic(&cluster->recorder.wake);
	cond_init_monotonic(&cluster->idle);
	cond_init_monotonic(&cluster->progress);
	cond_init_monotonic(&cluster->unlocked);
	cond_init_monotonic(&cluster->pool_free);
	cond_init_monotonic(&cluster->replicated);
	cond_init_monotonic(&cluster->clock_wake);
	cond_init_monotonic(&cluster->watchdog.wake);
	cond_init_monotonic(&cluster->coordination.wake);
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		cluster->clients[i].cluster = cluster;
		cluster->clients[i].slot = i;
		cond_init_monotonic(&cluster->clients[i].wake);
		cond_init_monotonic(&cluster->clients[i].pause);
	}
}

static int start(struct cluster *cluster, struct reterr *err)
{
	uint64_t due_ms;

	/* A sole voter is elected before this returns. */
	(void)pthread_mutex_lock(&cluster->lock);
	core_tick(&cluster->core, clock_now_ms(), &due_ms);
	finish_catch_up(cluster);
	(void)pthread_mutex_unlock(&cluster->lock);

	int r = peer_servers_start(cluster);
	if (r == 0)
		r = peer_clients_start(cluster);
	if (r == 0)
		r = watchdog_start(cluster);
	if (r == 0)
		r = coordination_start(cluster);
	if (r == 0)
		r = recorder_start(cluster);
	if (r == 0)
		r = -pthread_create(&cluster->clock, NULL, run_clock, cluster);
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
	cluster->identity = *identity;
	cluster->net = *net;
	cluster->locker.node = identity->node;
	cluster->core.save = save_state;
	cluster->core.defer_release = defer_release;
	cluster->core.save_arg = cluster;
	init_threads(cluster);
	barrier_init(cluster);
	fetch_init(cluster);
	peer_cache_init(&cluster->peer_cache, cluster);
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
	(void)pthread_mutex_lock(&cluster->lock);
	cluster->closing = true;
	(void)pthread_cond_broadcast(&cluster->progress);
	(void)pthread_mutex_unlock(&cluster->lock);
	cluster_wake_clock(cluster);
	peer_servers_stop(cluster);
	peer_clients_stop(cluster);
	watchdog_stop(cluster);
	coordination_stop(cluster);
	recorder_stop(cluster);
	if (cluster->ticks)
		(void)pthread_join(cluster->clock, NULL);
	peer_cache_done(&cluster->peer_cache);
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
	(void)pthread_cond_destroy(&cluster->replicated);
	(void)pthread_cond_destroy(&cluster->clock_wake);
	(void)pthread_cond_destroy(&cluster->watchdog.wake);
	(void)pthread_cond_destroy(&cluster->coordination.wake);
	(void)pthread_cond_destroy(&cluster->recorder.wake);
	(void)pthread_mutex_destroy(&cluster->recorder.lock);
	(void)pthread_mutex_destroy(&cluster->clock_lock);
	(void)pthread_mutex_destroy(&cluster->sink_lock);
	(void)pthread_mutex_destroy(&cluster->lock);
	core_done(&cluster->core);
	free(cluster);
}
