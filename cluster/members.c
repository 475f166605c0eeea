/* The status of a running cluster, and membership changes. */
#include <errno.h>
#include <string.h>

#include "cluster/running.h"

/* How long a change waits for a majority. */
enum { AGREE_MS = 30000 };

/* ---- Status ---------------------------------------------------------------------------------- */

static uint64_t since(uint64_t then_ms, uint64_t time_ms)
{
	return then_ms == UINT64_MAX ? UINT64_MAX : time_ms > then_ms ? time_ms - then_ms : 0;
}

/* Under LOCK. */
static void tell_member(struct cluster *cluster, uint64_t time_ms,
			struct cluster_member_status *ret)
{
	struct core *core = &cluster->core;
	const struct peer *peer = core_peer(core, ret->member.node);

	ret->heard_ms = UINT64_MAX;
	if (!peer) { /* the local member */
		ret->connected = true;
		ret->level = core->phase == CORE_LEADS || core->state.list.term == core->state.term;
		ret->heard_ms = 0;
		return;
	}
	if (core->phase != CORE_LEADS) {
		ret->connected = peer->node == core->writer &&
				 time_ms < core->heard_ms + core->election_ms;
		ret->level = ret->connected;
		if (peer->node == core->writer)
			ret->heard_ms = since(core->heard_ms, time_ms);
		return;
	}
	ret->connected = peer->phase != PEER_AWAY;
	ret->level = peer->list_has != 0; /* in_sync is set earlier on a reconnect */
	ret->behind = core_behind(core, peer);
	ret->heard_ms = since(peer->heard_ms, time_ms);
}

void cluster_status(struct cluster *cluster, struct cluster_status *ret)
{
	const struct core *core = &cluster->core;
	const struct member_list *list = &core->state.list;
	uint64_t time_ms = clock_now_ms();

	*ret = (struct cluster_status){
		.version = {.program = PROTOFS_VERSION, .protocol = MESSAGE_VERSION}};
	(void)pthread_mutex_lock(&cluster->lock);
	ret->role = core->phase == CORE_LEADS ? CLUSTER_WRITES : CLUSTER_FOLLOWS;
	ret->gathers = core->phase == CORE_GATHERS;
	ret->term = core->state.term;
	if (core->phase == CORE_LEADS || time_ms < core->heard_ms + core->election_ms)
		ret->writer = core->writer;
	cluster->core.now_ms = time_ms;
	ret->majority = core->phase == CORE_LEADS ? core_has_majority(core) : ret->writer != 0;
	ret->list_number = list->number;
	ret->count = list->count;
	for (unsigned i = 0; i < list->count; i++) {
		ret->members[i].member = list->members[i];
		tell_member(cluster, time_ms, &ret->members[i]);
	}
	(void)pthread_mutex_unlock(&cluster->lock);
}

void cluster_list(struct cluster *cluster, struct member_list *ret)
{
	(void)pthread_mutex_lock(&cluster->lock);
	*ret = cluster->core.state.list;
	(void)pthread_mutex_unlock(&cluster->lock);
}

/* ---- Changes --------------------------------------------------------------------------------- */

int cluster_check_writer(const struct cluster *cluster, struct reterr *err)
{
	const struct core *core = &cluster->core;
	const struct member *writer = member_list_find(&core->state.list, core->writer);

	if (core->phase == CORE_LEADS)
		return 0;
	if (!writer)
		return reterr_set(err, -EAGAIN,
				  "the cluster has no writer now, and only the writer can do that. "
				  "Try again when `protofs cluster status` shows one");
	return reterr_set(err, -EREMCHG, "only the writer can do that. It is member %u, %s",
			  writer->node, writer->address);
}

/*
 * Under LOCK. Waits until the current configuration is committed. Even before a change it may not
 * be, because learners are promoted automatically.
 */
static int wait_agreed(struct cluster *cluster, struct reterr *err)
{
	struct core *core = &cluster->core;
	uint64_t until_ms = clock_now_ms() + AGREE_MS;

	int r = cluster_check_writer(cluster, err);
	while (r == 0 && !core_list_agreed(core)) {
		if (clock_now_ms() >= until_ms || cluster->closing)
			return reterr_set(
				err, -EAGAIN,
				"the newest list of members has not reached a majority of them yet. "
				"`protofs cluster status` shows who is missing");
		wait_until(&cluster->agreed, &cluster->lock, until_ms);
		r = cluster_check_writer(cluster, err);
	}
	return r;
}

/* Under LOCK. Installs NEXT, and waits until it is committed. */
static int change(struct cluster *cluster, const struct member_list *next, struct reterr *err)
{
	int r = core_set_list(&cluster->core, next);

	if (r < 0)
		return reterr_set(err, r, "the new list of members cannot be saved: %s",
				  strerror(-r));
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		(void)pthread_cond_signal(&cluster->callers[i].wake);
	uint64_t term = cluster->core.state.term;
	r = wait_agreed(cluster, err);
	if (r == 0 && cluster->core.state.term != term)
		r = reterr_set(
			err, -EAGAIN,
			"there was an election meanwhile. See in `protofs cluster status` whether the list "
			"has changed");
	return r;
}

/* Under LOCK. */
static int add(struct cluster *cluster, const struct member *member, struct member_list *list,
	       struct reterr *err)
{
	int r = wait_agreed(cluster, err);

	if (r < 0)
		return r;
	*list = cluster->core.state.list;
	for (unsigned i = 0; i < list->count; i++)
		if (uuid_equal(&list->members[i].store, &member->store) ||
		    strcmp(list->members[i].address, member->address) == 0)
			return reterr_set(err, -EEXIST,
					  "member %u has this store or this address already: %s",
					  list->members[i].node, list->members[i].address);
	if (list->count == MEMBERS_MAX)
		return reterr_set(err, -ENOSPC, "a cluster has at most %d members",
				  (int)MEMBERS_MAX);
	struct member *added = &list->members[list->count++];
	*added = *member;
	added->node = ++list->node_last;
	added->votes = false;
	r = change(cluster, list, err);
	if (r < 0)
		return r;
	*list = cluster->core.state.list;
	list->term = 0; /* the new member was never in sync with a leader */
	return 0;
}

int cluster_add(struct cluster *cluster, const struct member *member, struct member_list *ret,
		struct reterr *err)
{
	struct member_list list;

	(void)pthread_mutex_lock(&cluster->lock);
	int r = add(cluster, member, &list, err);
	(void)pthread_mutex_unlock(&cluster->lock);
	if (r == 0)
		*ret = list;
	return r;
}

/* Under LOCK. */
static int remove_member(struct cluster *cluster, uint32_t node, struct reterr *err)
{
	unsigned at = 0;
	int r = wait_agreed(cluster, err);

	if (r < 0)
		return r;
	struct member_list list = cluster->core.state.list;
	while (at < list.count && list.members[at].node != node)
		at++;
	if (at == list.count)
		return reterr_set(err, -ENOENT, "the cluster has no member %u", node);
	if (node == cluster->core.node)
		return reterr_set(
			err, -EBUSY,
			"member %u is the writer. First make another member the writer, with "
			"`protofs cluster promote`",
			node);
	for (list.count--; at < list.count; at++)
		list.members[at] = list.members[at + 1];
	return change(cluster, &list, err);
}

int cluster_remove(struct cluster *cluster, uint32_t node, struct reterr *err)
{
	(void)pthread_mutex_lock(&cluster->lock);
	int r = remove_member(cluster, node, err);
	(void)pthread_mutex_unlock(&cluster->lock);
	return r;
}
