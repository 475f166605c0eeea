/* Outgoing connections of a candidate or leader, each with a sender and a receiver thread. */
#include "cluster/peers/peers.h"

#include <errno.h>
#include <stdlib.h>

#include "base/thread/backoff.h"
#include "cluster/consensus/parts.h"
#include "cluster/runtime/events.h"
#include "cluster/runtime/store_pin.h"
#include "cluster/runtime/waiters.h"
#include "cluster/runtime/wake.h"

/* The arguments of the thread that receives replies. */
struct receiver {
	struct peer_client *client;
	struct link *link;
	uint32_t node;
};

static int send_message(void *arg, const struct message *message, struct slice tail,
			struct reterr *err)
{
	return frame_send(arg, message, tail, err);
}

static struct handler handler_of(struct cluster *cluster, struct link *link, uint32_t node)
{
	return (struct handler){.core = &cluster->core,
				.lock = &cluster->lock,
				.peer = node,
				.send = send_message,
				.send_arg = link,
				.adopts = link->adopts};
}

/* ---- Receiving ------------------------------------------------------------------------------- */

static int handle_reply(struct receiver *receiver, const struct message *message,
			struct reterr *err)
{
	struct cluster *cluster = receiver->client->cluster;
	struct handler handler = handler_of(cluster, receiver->link, receiver->node);
	const bool copies = message_has_data(message->type);
	struct store_pin store = {};

	if (copies) {
		mutex_lock(&cluster->sink_lock);
		cluster_pin_store(cluster, &store);
	}
	int r = handler_reply(&handler, store.source, store.sink, message, clock_now_ms(), err);
	if (copies) {
		cluster_unpin_store(cluster, &store);
		mutex_unlock(&cluster->sink_lock);
	}
	mutex_lock(&cluster->lock);
	struct sleeper *safe = waiters_take_finished(cluster);
	cluster_wake_threads(cluster);
	bool sends = message->type != MESSAGE_ACK || core_has_work(&cluster->core, receiver->node);
	mutex_unlock(&cluster->lock);
	if (sends)
		(void)pthread_cond_signal(&receiver->client->wake);
	sleepers_wake(safe);
	return r;
}

static void *run_receiver(void *arg)
{
	struct receiver *receiver = arg;
	CLEANUP(buf_done) struct buf bytes = {.max = LINK_FRAME_MAX};
	struct message message;
	struct reterr err = {};
	int r = 0;

	while (r == 0) {
		r = frame_receive(receiver->link, LINK_SILENCE_MS, &bytes, &message, &err);
		if (r == 0)
			r = handle_reply(receiver, &message, &err);
	}
	cluster_lost(receiver->client->cluster, receiver->link, r, &err);
	receiver->link->ops->shut(receiver->link);
	mutex_lock(&receiver->client->cluster->lock);
	receiver->client->lost = true;
	(void)pthread_cond_signal(&receiver->client->wake);
	mutex_unlock(&receiver->client->cluster->lock);
	return nullptr;
}

/* ---- Sending --------------------------------------------------------------------------------- */

/* Under LOCK, which is released during I/O. */
static int do_step(struct peer_client *client, struct handler *handler, struct core_step *step,
		   struct buf *tail, struct reterr *err)
{
	struct cluster *cluster = client->cluster;
	struct store_pin store = {};
	bool reads = step->action != CORE_SEND;

	mutex_assert_held(&client->cluster->lock);
	mutex_unlock(&cluster->lock);
	if (reads)
		cluster_pin_store(cluster, &store);
	int r = parts_step(handler, store.source, step, err);
	if (r >= 0)
		r = r == 0 ? handler_step(handler, store.source, step, tail, err) : 0;
	if (reads)
		cluster_unpin_store(cluster, &store);
	mutex_lock(&cluster->lock);
	return r;
}

/* Under LOCK. Runs until the connection fails or is no longer needed. */
static void send_all(struct peer_client *client, struct link *link, uint32_t node)
{
	mutex_assert_held(&client->cluster->lock);
	struct cluster *cluster = client->cluster;
	struct handler handler = handler_of(cluster, link, node);
	CLEANUP(buf_done) struct buf tail = {.max = CORE_CHUNK_MAX};
	struct reterr err = {};
	int r = 0;

	core_connected(&cluster->core, node, link->version, clock_now_ms());
	while (r == 0 && !cluster->closing && cluster->core.peers[client->slot].node == node) {
		struct core_step step;
		core_next(&cluster->core, node, clock_now_ms(), &step);
		if (step.action == CORE_CLOSE)
			break;
		if (step.action == CORE_WAIT)
			wait_until(&client->wake, &cluster->lock, step.until_ms);
		else
			r = do_step(client, &handler, &step, &tail, &err);
		if (client->lost)
			r = -EPIPE;
	}
	core_disconnected(&cluster->core, node);
	cluster_wake_threads(cluster);
	cluster_lost(cluster, link, r, &err);
}

/* Under LOCK, which is released while dialing. Sets client->link. */
static int dial(struct peer_client *client, const struct member *member)
{
	struct cluster *cluster = client->cluster;
	struct reterr err = {};
	struct link *link;

	mutex_assert_held(&client->cluster->lock);
	mutex_unlock(&cluster->lock);
	int r = cluster->net.dial(cluster->net.arg, member, &link, &err);
	mutex_lock(&cluster->lock);
	if (r == 0) {
		client->link = link;
		client->lost = false;
		if (cluster->closing)
			link->ops->shut(link);
		mutex_unlock(&cluster->lock);
		r = machines_handshake(cluster, link, nullptr, &err);
		mutex_lock(&cluster->lock);
	}
	if (r == -EACCES || r == -EPROTO) /* plain unreachability shows in the status */
		cluster_report(cluster, &err);
	return r;
}

static void disconnect(struct peer_client *client)
{
	struct link *link = client->link;

	mutex_assert_held(&client->cluster->lock);
	client->link = nullptr;
	if (link)
		link->ops->free(link);
}

static int run_connection(struct peer_client *client, const struct member *member)
{
	mutex_assert_held(&client->cluster->lock);
	struct cluster *cluster = client->cluster;
	pthread_t thread;

	int r = dial(client, member);
	struct receiver receiver = {.client = client, .link = client->link, .node = member->node};
	if (r == 0)
		r = -pthread_create(&thread, nullptr, run_receiver, &receiver);
	if (r == 0) {
		send_all(client, receiver.link, member->node);
		mutex_unlock(&cluster->lock);
		receiver.link->ops->shut(receiver.link);
		(void)pthread_join(thread, nullptr);
		mutex_lock(&cluster->lock);
	}
	disconnect(client);
	return r;
}

/* Under LOCK. Runs one connection, and backs off exponentially after a failure. */
static void call(struct peer_client *client, const struct member *member, uint64_t *pause_ms)
{
	struct cluster *cluster = client->cluster;
	uint64_t began_ms = clock_now_ms();

	mutex_assert_held(&client->cluster->lock);
	int r = run_connection(client, member);
	if (r == 0 && !client->lost)
		return;
	if (r == 0 && clock_now_ms() - began_ms > DIAL_PAUSE_MAX_MS)
		*pause_ms = DIAL_PAUSE_MS;
	const bool unreachable = r < 0 && r != -EACCES && r != -EPROTO && *pause_ms > REDIAL_MAX_MS;
	if (!cluster->closing)
		wait_until(&client->pause, &cluster->lock,
			   clock_now_ms() + (unreachable ? REDIAL_MAX_MS : *pause_ms));
	*pause_ms = backoff_next(*pause_ms, DIAL_PAUSE_MS, DIAL_PAUSE_MAX_MS);
}

static void *run_client(void *arg)
{
	struct peer_client *client = arg;
	struct cluster *cluster = client->cluster;
	uint64_t pause_ms = DIAL_PAUSE_MS;

	mutex_lock(&cluster->lock);
	while (!cluster->closing) {
		uint32_t node = cluster->core.peers[client->slot].node;
		const struct member *found = cluster_config_find(&cluster->core.state.config, node);
		if (found && core_wants(&cluster->core, node)) {
			struct member member = *found;
			call(client, &member, &pause_ms);
		} else {
			pause_ms = DIAL_PAUSE_MS;
			wait_until(&client->wake, &cluster->lock, UINT64_MAX);
		}
	}
	mutex_unlock(&cluster->lock);
	return nullptr;
}

/* ---- Threads --------------------------------------------------------------------------------- */

int peer_clients_start(struct cluster *cluster)
{
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		struct peer_client *client = &cluster->clients[i];
		int r = -pthread_create(&client->thread, nullptr, run_client, client);
		if (r < 0)
			return r;
		client->runs = true;
	}
	return 0;
}

void peer_clients_poll(struct cluster *cluster)
{
	mutex_assert_held(&cluster->lock);
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		struct link *link = cluster->clients[i].link;
		if (link && atomic_exchange(&link->progress_ms, 0) != 0)
			core_transferring(&cluster->core, link->peer, clock_now_ms());
	}
}

void peer_clients_stop(struct cluster *cluster)
{
	mutex_lock(&cluster->lock);
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		struct peer_client *client = &cluster->clients[i];
		if (client->link)
			client->link->ops->shut(client->link);
		(void)pthread_cond_broadcast(&client->wake);
		(void)pthread_cond_broadcast(&client->pause);
	}
	mutex_unlock(&cluster->lock);
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		if (cluster->clients[i].runs)
			(void)pthread_join(cluster->clients[i].thread, nullptr);
}
