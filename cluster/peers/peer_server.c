/*
 * Incoming connections. One thread receives. On the leader's connection, a second flushes while
 * more data arrives, and a third stands in for the heartbeats that a slow link or disk holds up.
 */
#include "cluster/peers/peers.h"

#include <errno.h>
#include <stdlib.h>

#include "base/cond.h"
#include "base/lock.h"
#include "base/thread/periodic.h"
#include "cluster/format/request_message.h"
#include "cluster/runtime/events.h"
#include "cluster/runtime/store_pin.h"
#include "cluster/runtime/wake.h"
#include "cluster/services/services.h"

constexpr int FIRST_FRAME_MS = 10000;
constexpr int ACCEPT_PAUSE_MS = 100;

/* Under SENDING. */
static int send_locked(void *arg, const struct message *message, struct slice tail,
		       struct reterr *err)
{
	struct peer_server *a = arg;

	a->sent_ms = clock_now_ms();
	return frame_send(a->link, message, tail, err);
}

static int send_message(void *arg, const struct message *message, struct slice tail,
			struct reterr *err)
{
	struct peer_server *a = arg;

	mutex_lock(&a->sending);
	int r = send_locked(a, message, tail, err);
	mutex_unlock(&a->sending);
	return r;
}

static struct handler handler_of(struct peer_server *a)
{
	return (struct handler){.core = &a->cluster->core,
				.lock = &a->cluster->lock,
				.peer = a->link->peer,
				.connection = a->number,
				.send = send_message,
				.send_arg = a,
				.adopts = a->link->adopts};
}

/* ---- Flushing -------------------------------------------------------------------------------- */

static int flush(struct peer_server *a, uint64_t barrier)
{
	struct handler handler = handler_of(a);
	struct store_pin store;
	struct reterr err = {};

	cluster_pin_store(a->cluster, &store);
	int r = store.sink ? handler_flush(&handler, store.sink, barrier, &err) : -ESTALE;
	cluster_unpin_store(a->cluster, &store);
	cluster_lost(a->cluster, a->link, r, &err);
	return r;
}

/* Under LOCK, which is released meanwhile. */
static void prepare_ack(struct cluster *cluster)
{
	const struct acks acks = cluster->acks;

	if (!acks.prepare)
		return;
	cluster->acks.running++;
	mutex_unlock(&cluster->lock);
	acks.prepare(acks.arg);
	mutex_lock(&cluster->lock);
	if (--cluster->acks.running == 0 && !cluster->acks.prepare)
		(void)pthread_cond_broadcast(&cluster->idle);
}

/* Group commit: barriers that arrive during a flush share the next one. */
static void *flush_all(void *arg)
{
	struct peer_server *a = arg;
	struct mutex *lock = &a->cluster->lock;
	int r = 0;

	mutex_lock(lock);
	while (r == 0 && !a->ends) {
		uint64_t barrier = a->barrier;
		if (barrier == a->acked) {
			wait_until(&a->wake, lock, UINT64_MAX);
			continue;
		}
		prepare_ack(a->cluster);
		mutex_unlock(lock);
		r = flush(a, barrier);
		mutex_lock(lock);
		a->acked = barrier;
	}
	mutex_unlock(lock);
	if (r < 0)
		a->link->ops->shut(a->link);
	return nullptr;
}

static int set_barrier(struct peer_server *a, uint64_t barrier)
{
	int r = 0;

	mutex_lock(&a->cluster->lock);
	if (!a->flushes) {
		r = -pthread_create(&a->flusher, nullptr, flush_all, a);
		a->flushes = r == 0;
	}
	a->barrier = barrier;
	(void)pthread_cond_signal(&a->wake);
	mutex_unlock(&a->cluster->lock);
	return r;
}

/* ---- Keepalive ------------------------------------------------------------------------------- */

static int keep_alive(struct peer_server *a)
{
	struct handler handler = handler_of(a);
	const uint64_t began_ms = atomic_load(&a->began_ms), now_ms = clock_now_ms();
	const bool transfers = atomic_exchange(&a->link->progress_ms, 0) != 0;

	/* A send that is stuck says nothing of the leader, and needs no reply behind it. */
	if (!mutex_trylock(&a->sending))
		return handler_keep_alive(&handler, transfers, now_ms, now_ms, nullptr);
	const bool stores = began_ms != 0 && now_ms < began_ms + DISK_HANGS_MS;
	handler.send = send_locked;
	int r = handler_keep_alive(&handler, transfers || stores, a->sent_ms, now_ms, nullptr);
	mutex_unlock(&a->sending);
	return r;
}

/* The receiver notices a failed link too. */
static uint64_t run_keepalive(void *server)
{
	return keep_alive(server) == 0 ? CORE_PING_MS : PERIODIC_IDLE;
}

/* ---- Requests -------------------------------------------------------------------------------- */

/* Votes and heartbeats must not wait for another thread's use of the store. */
static bool needs_store(uint8_t type)
{
	return type != MESSAGE_VOTE && type != MESSAGE_PING && type != MESSAGE_TIMEOUT_NOW &&
	       type != MESSAGE_COMMIT && type != MESSAGE_DIVERGED && type != MESSAGE_LEASE;
}

static bool is_copy(uint8_t type)
{
	return message_has_data(type) || type == MESSAGE_TRUNCATE || type == MESSAGE_DELETE;
}

/* If COMMIT has made a root visible, wakes the threads that wait for it, and saves that. */
static void note_commit(struct peer_server *a)
{
	struct cluster *cluster = a->cluster;

	mutex_lock(&cluster->lock);
	const bool advanced = cluster->core.commit.root != a->root;
	a->root = cluster->core.commit.root;
	if (advanced)
		(void)pthread_cond_broadcast(&cluster->replicated);
	mutex_unlock(&cluster->lock);
	if (!advanced)
		return;
	atomic_store(&a->began_ms, clock_now_ms());
	recorder_save(cluster, false);
	atomic_store(&a->began_ms, 0);
}

static int answer(struct peer_server *a, const struct message *message, struct reterr *err)
{
	struct cluster *cluster = a->cluster;
	struct handler handler = handler_of(a);
	struct store_pin store = {};
	bool stores = needs_store(message->type);
	uint64_t barrier;

	if (message->type == MESSAGE_READ)
		return peer_read_serve(cluster, a->link, message, err);
	if (message->type == MESSAGE_LEAD) { /* its answer counts as an acknowledgement */
		mutex_lock(&cluster->lock);
		prepare_ack(cluster);
		mutex_unlock(&cluster->lock);
	}
	if (stores) {
		atomic_store(&a->began_ms, clock_now_ms());
		mutex_lock(&cluster->sink_lock);
	}
	if (stores || message->flags & MESSAGE_HEARTBEAT) /* which measures the free space */
		cluster_pin_store(cluster, &store);
	int r = handler_request(&handler, store.source, store.sink, message, clock_now_ms(),
				&barrier, err);
	cluster_unpin_store(cluster, &store);
	if (stores) {
		mutex_unlock(&cluster->sink_lock);
		atomic_store(&a->began_ms, 0);
	}
	if (is_copy(message->type) || message->type == MESSAGE_IN_SYNC)
		atomic_fetch_add(&cluster->arrivals, 1);
	if (r == 0 && barrier != 0)
		r = set_barrier(a, barrier);
	if (r == 0 && message->type == MESSAGE_COMMIT)
		note_commit(a);
	if (r == 0 && message->type == MESSAGE_DIVERGED)
		cluster_wake_clock(cluster); /* to report it */
	if (r == 0 && is_copy(message->type)) {
		mutex_lock(&cluster->lock);
		(void)pthread_cond_broadcast(&cluster->replicated);
		mutex_unlock(&cluster->lock);
		if (cluster->options.replicated)
			cluster->options.replicated(cluster->options.arg);
	}
	if (message->type == MESSAGE_LEAD) /* a full disk may have ended the lease early */
		atomic_store(&cluster->read_until_ms, 0);
	if (message->type == MESSAGE_VOTE || message->type == MESSAGE_LEAD ||
	    message->type == MESSAGE_TIMEOUT_NOW || message->type == MESSAGE_LEASE) {
		mutex_lock(&cluster->lock);
		cluster_wake_threads(cluster);
		mutex_unlock(&cluster->lock);
	}
	return r;
}

/* The first frame selects the service: forwarding, repair read, administration or consensus. */
static int greet(struct peer_server *a, struct buf *bytes, struct reterr *err)
{
	struct message first;
	uint8_t type;

	int r = a->link->ops->receive(a->link, FIRST_FRAME_MS, &type, bytes, err);
	if (r < 0)
		return r;
	struct slice payload = buf_slice(bytes);
	const struct net *net = &a->cluster->net;
	if (type == FRAME_REQUEST && a->link->peer != 0) {
		serve_requests(a->cluster, a->link, bytes);
		return -EPIPE;
	}
	if (type == FRAME_CALL && a->link->peer != 0) {
		serve_call(a->cluster, a->link, payload);
		return -EPIPE;
	}
	if (type == FRAME_FETCH && a->link->peer != 0) {
		/* After a failure, the client tries another peer. */
		if (fetch_read(payload, &first) == 0)
			(void)peer_read_serve(a->cluster, a->link, &first, nullptr);
		return -EPIPE;
	}
	if (type >= MESSAGE_TYPES && net->serve)
		(void)net->serve(net->arg, a->cluster, a->link, type, payload);
	if (a->link->peer == 0 || message_read(type, payload, &first) < 0)
		return -EPIPE;
	return machines_handshake(a->cluster, a->link, &first, err);
}

static void *run_server(void *arg)
{
	struct peer_server *a = arg;
	struct cluster *cluster = a->cluster;
	CLEANUP(buf_done) struct buf bytes = {.max = LINK_FRAME_MAX};
	struct reterr err = {};

	int r = greet(a, &bytes, &err);
	while (r == 0) {
		struct message message;
		r = frame_receive(a->link, LINK_SILENCE_MS, &bytes, &message, &err);
		if (r == 0 && message.type == MESSAGE_LEAD && !a->keepalive)
			r = periodic_start("keepalive", run_keepalive, a, CORE_PING_MS,
					   &a->keepalive);
		if (r == 0)
			r = roster_refuses(cluster, a->link, &message) ? -EPIPE
								       : answer(a, &message, &err);
	}
	cluster_lost(cluster, a->link, r, &err);
	a->link->ops->shut(a->link);
	mutex_lock(&cluster->lock);
	a->ends = true;
	(void)pthread_cond_signal(&a->wake);
	mutex_unlock(&cluster->lock);
	periodic_stop(&a->keepalive);
	if (a->flushes)
		(void)pthread_join(a->flusher, nullptr);
	mutex_lock(&cluster->lock);
	a->ended = true;
	mutex_unlock(&cluster->lock);
	return nullptr;
}

/* ---- Threads --------------------------------------------------------------------------------- */

static void free_server(struct peer_server *a)
{
	a->link->ops->free(a->link);
	mutex_done(&a->sending);
	(void)pthread_cond_destroy(&a->wake);
	free(a);
}

/* Frees the finished servers. With ALL, also shuts down and frees the others. */
static void reap(struct cluster *cluster, bool all)
{
	mutex_lock(&cluster->lock);
	for (struct peer_server **next = &cluster->servers; *next;) {
		struct peer_server *a = *next;
		if (!all && !a->ended) {
			next = &a->next;
			continue;
		}
		*next = a->next;
		cluster->server_count--;
		a->link->ops->shut(a->link);
		mutex_unlock(&cluster->lock);
		(void)pthread_join(a->thread, nullptr);
		free_server(a);
		mutex_lock(&cluster->lock);
		next = &cluster->servers;
	}
	mutex_unlock(&cluster->lock);
}

/* Takes ownership of LINK. */
static int add_server(struct cluster *cluster, struct link *link)
{
	struct peer_server *a = calloc(1, sizeof(*a));

	if (!a) {
		link->ops->free(link);
		return -ENOMEM;
	}
	a->cluster = cluster;
	a->link = link;
	mutex_init(&a->sending, "cluster.peer_server.sending");
	cond_init_monotonic(&a->wake);
	mutex_lock(&cluster->lock);
	a->number = ++cluster->connections;
	int r = cluster->server_count < PEER_SERVERS_MAX && !cluster->closing
			? -pthread_create(&a->thread, nullptr, run_server, a)
			: -EBUSY;
	if (r == 0) {
		a->next = cluster->servers;
		cluster->servers = a;
		cluster->server_count++;
	}
	mutex_unlock(&cluster->lock);
	if (r < 0)
		free_server(a);
	return r;
}

static void *accept_all(void *arg)
{
	struct cluster *cluster = arg;
	struct reterr err = {};
	int r;

	do {
		struct link *link;
		r = cluster->net.accept(cluster->net.arg, &link, &err);
		reap(cluster, false);
		if (r == 0)
			(void)add_server(cluster, link); /* a rejected peer reconnects */
		if (r < 0 && r != -ECANCELED) {
			cluster_report(cluster, &err);
			clock_sleep_ms(ACCEPT_PAUSE_MS); /* a member that stops accepting is deaf */
		}
	} while (r != -ECANCELED);
	return nullptr;
}

int peer_servers_start(struct cluster *cluster)
{
	int r = -pthread_create(&cluster->accepter, nullptr, accept_all, cluster);

	cluster->accepts = r == 0;
	return r;
}

void peer_servers_stop(struct cluster *cluster)
{
	cluster->net.shut(cluster->net.arg);
	if (cluster->accepts)
		(void)pthread_join(cluster->accepter, nullptr);
	reap(cluster, true);
}
