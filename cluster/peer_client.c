/* Outgoing connections of a candidate or leader, each with a sender and a receiver thread. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/running.h"

/* The arguments of the thread that receives replies. */
struct hearer {
	struct caller *caller;
	struct link *link;
	uint32_t node;
};

static int send_message(void *arg, const struct message *message, struct slice tail,
			struct reterr *err)
{
	return frame_send(arg, message, tail, err);
}

static struct talk talk_of(struct cluster *cluster, struct link *link, uint32_t node)
{
	return (struct talk){.core = &cluster->core,
			     .lock = &cluster->lock,
			     .peer = node,
			     .send = send_message,
			     .send_arg = link};
}

/* ---- Receiving ------------------------------------------------------------------------------- */

static int hear(struct hearer *hearer, const struct message *message, struct reterr *err)
{
	struct cluster *cluster = hearer->caller->cluster;
	struct talk talk = talk_of(cluster, hearer->link, hearer->node);
	bool copies = message->type == MESSAGE_BYTES || message->type == MESSAGE_ROOTS;
	struct store_use store = {0};

	if (copies) {
		(void)pthread_mutex_lock(&cluster->taking);
		cluster_use_store(cluster, &store);
	}
	int r = talk_answered(&talk, store.source, store.sink, message, clock_now_ms(), err);
	if (copies) {
		cluster_leave_store(cluster, &store);
		(void)pthread_mutex_unlock(&cluster->taking);
	}
	(void)pthread_mutex_lock(&cluster->lock);
	struct sleeper *safe = keeper_take_finished(cluster);
	cluster_moved(cluster);
	bool sends = message->type != MESSAGE_DONE || core_has_work(&cluster->core, hearer->node);
	(void)pthread_mutex_unlock(&cluster->lock);
	if (sends)
		(void)pthread_cond_signal(&hearer->caller->wake);
	sleepers_wake(safe);
	return r;
}

static void *hear_all(void *arg)
{
	struct hearer *hearer = arg;
	CLEANUP(buf_done) struct buf bytes = {.max = LINK_FRAME_MAX};
	struct message message;
	struct reterr err = {0};
	int r = 0;

	while (r == 0) {
		r = frame_receive(hearer->link, LINK_SILENCE_MS, &bytes, &message, &err);
		if (r == 0)
			r = hear(hearer, &message, &err);
	}
	cluster_lost(hearer->caller->cluster, hearer->link, r, &err);
	hearer->link->ops->shut(hearer->link);
	(void)pthread_mutex_lock(&hearer->caller->cluster->lock);
	hearer->caller->lost = true;
	(void)pthread_cond_signal(&hearer->caller->wake);
	(void)pthread_mutex_unlock(&hearer->caller->cluster->lock);
	return NULL;
}

/* ---- Sending --------------------------------------------------------------------------------- */

/* Under LOCK, which is released during I/O. */
static int do_step(struct caller *caller, struct talk *talk, const struct core_step *step,
		   struct buf *tail, struct reterr *err)
{
	struct cluster *cluster = caller->cluster;
	struct store_use store = {0};
	bool reads = step->action != CORE_SEND;

	(void)pthread_mutex_unlock(&cluster->lock);
	if (reads)
		cluster_use_store(cluster, &store);
	int r = talk_step(talk, store.source, step, tail, err);
	if (reads)
		cluster_leave_store(cluster, &store);
	(void)pthread_mutex_lock(&cluster->lock);
	return r;
}

/* Under LOCK. Runs until the connection fails or is no longer needed. */
static void send_all(struct caller *caller, struct link *link, uint32_t node)
{
	struct cluster *cluster = caller->cluster;
	struct talk talk = talk_of(cluster, link, node);
	CLEANUP(buf_done) struct buf tail = {.max = CORE_PIECE_MAX};
	struct reterr err = {0};
	int r = 0;

	core_connected(&cluster->core, node, link->version, clock_now_ms());
	while (r == 0 && !cluster->closing && cluster->core.peers[caller->slot].node == node) {
		struct core_step step;
		core_next(&cluster->core, node, clock_now_ms(), &step);
		if (step.action == CORE_CLOSE)
			break;
		if (step.action == CORE_WAIT)
			wait_until(&caller->wake, &cluster->lock, step.until_ms);
		else
			r = do_step(caller, &talk, &step, &tail, &err);
		if (caller->lost)
			r = -EPIPE;
	}
	core_disconnected(&cluster->core, node);
	cluster_moved(cluster);
	cluster_lost(cluster, link, r, &err);
}

/* Under LOCK, which is released while dialing. Sets client->link. */
static int dial(struct caller *caller, const struct member *member)
{
	struct cluster *cluster = caller->cluster;
	struct reterr err = {0};
	struct link *link;

	(void)pthread_mutex_unlock(&cluster->lock);
	int r = cluster->net.dial(cluster->net.arg, member, &link, &err);
	(void)pthread_mutex_lock(&cluster->lock);
	if (r == 0) {
		caller->link = link;
		caller->lost = false;
		if (cluster->closing)
			link->ops->shut(link);
		(void)pthread_mutex_unlock(&cluster->lock);
		r = frame_greet(cluster, link, NULL, &err);
		(void)pthread_mutex_lock(&cluster->lock);
	}
	if (r == -EACCES || r == -EPROTO) /* plain unreachability shows in the status */
		cluster_report(cluster, &err);
	return r;
}

/* Under LOCK. */
static void hang_up(struct caller *caller)
{
	struct link *link = caller->link;

	caller->link = NULL;
	if (link)
		link->ops->free(link);
}

/* Under LOCK. */
static int talk_with(struct caller *caller, const struct member *member)
{
	struct cluster *cluster = caller->cluster;
	pthread_t thread;

	int r = dial(caller, member);
	struct hearer hearer = {.caller = caller, .link = caller->link, .node = member->node};
	if (r == 0)
		r = -pthread_create(&thread, NULL, hear_all, &hearer);
	if (r == 0) {
		send_all(caller, hearer.link, member->node);
		(void)pthread_mutex_unlock(&cluster->lock);
		hearer.link->ops->shut(hearer.link);
		(void)pthread_join(thread, NULL);
		(void)pthread_mutex_lock(&cluster->lock);
	}
	hang_up(caller);
	return r;
}

/* Under LOCK. Runs one connection, and backs off exponentially after a failure. */
static void call(struct caller *caller, const struct member *member, uint64_t *pause_ms)
{
	struct cluster *cluster = caller->cluster;
	uint64_t began_ms = clock_now_ms();

	int r = talk_with(caller, member);
	if (r == 0 && !caller->lost)
		return;
	if (r == 0 && clock_now_ms() - began_ms > DIAL_PAUSE_MAX_MS)
		*pause_ms = DIAL_PAUSE_MS;
	if (!cluster->closing)
		wait_until(&caller->pause, &cluster->lock, clock_now_ms() + *pause_ms);
	*pause_ms = 2 * *pause_ms < DIAL_PAUSE_MAX_MS ? 2 * *pause_ms : DIAL_PAUSE_MAX_MS;
}

static void *call_all(void *arg)
{
	struct caller *caller = arg;
	struct cluster *cluster = caller->cluster;
	uint64_t pause_ms = DIAL_PAUSE_MS;

	(void)pthread_mutex_lock(&cluster->lock);
	while (!cluster->closing) {
		uint32_t node = cluster->core.peers[caller->slot].node;
		const struct member *found = member_list_find(&cluster->core.state.list, node);
		if (found && core_wants(&cluster->core, node)) {
			struct member member = *found;
			call(caller, &member, &pause_ms);
		} else {
			pause_ms = DIAL_PAUSE_MS;
			wait_until(&caller->wake, &cluster->lock, UINT64_MAX);
		}
	}
	(void)pthread_mutex_unlock(&cluster->lock);
	return NULL;
}

/* ---- Threads --------------------------------------------------------------------------------- */

int callers_start(struct cluster *cluster)
{
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		struct caller *caller = &cluster->callers[i];
		int r = -pthread_create(&caller->thread, NULL, call_all, caller);
		if (r < 0)
			return r;
		caller->runs = true;
	}
	return 0;
}

void callers_wake(struct cluster *cluster)
{
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		if (core_has_work(&cluster->core, cluster->core.peers[i].node))
			(void)pthread_cond_signal(&cluster->callers[i].wake);
}

void callers_stop(struct cluster *cluster)
{
	(void)pthread_mutex_lock(&cluster->lock);
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		struct caller *caller = &cluster->callers[i];
		if (caller->link)
			caller->link->ops->shut(caller->link);
		(void)pthread_cond_broadcast(&caller->wake);
		(void)pthread_cond_broadcast(&caller->pause);
	}
	(void)pthread_mutex_unlock(&cluster->lock);
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		if (cluster->callers[i].runs)
			(void)pthread_join(cluster->callers[i].thread, NULL);
}
