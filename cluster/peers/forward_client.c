/*
 * Forwards a follower's writes to the leader. Each request occupies a pooled connection, and
 * returns once its result is replicated locally. The root lock has a dedicated connection, whose
 * loss releases the lock. So has each call, which may take hours, and is cancelled by that loss.
 */
#include "cluster/peers/peers.h"

#include <errno.h>

#include "base/le.h"
#include "base/model/errors.h"
#include "base/thread/waiting.h"
#include "cluster/format/request_message.h"
#include "cluster/runtime/wake.h"
#include "cluster/services/services.h"
#include "cluster/sharing.h"

constexpr int POLL_MS = 100;          /* for an interrupted caller, a failover or an unmount */
constexpr int LEADER_WAIT_MS = 10000; /* for an election */
constexpr int CONFIRM_MS = 5000;
constexpr int COPY_WAIT_MS = 30000;

struct forwarding {
	struct cluster *cluster;
	const struct remote_caller *caller;
	struct reterr *err;
	struct member leader; /* the request's destination, in TERM */
	uint64_t term;
};

/* ---- Under LOCK ------------------------------------------------------------------------------ */

/* The live leader that this member is in sync with, or nullptr. */
static const struct member *leader_of(const struct cluster *cluster)
{
	const struct core *core = &cluster->core;

	if (core->phase != CORE_FOLLOWER || core->state.config.term != core->state.term ||
	    clock_now_ms() >= core->heard_ms + core->election_ms)
		return nullptr;
	return cluster_config_find(&core->state.config, core->leader);
}

static int check_wanted(const struct forwarding *a)
{
	if (a->cluster->barrier_stopped || !a->cluster->attached)
		return reterr_set(a->err, -ECANCELED, "the store is being closed");
	return a->caller && a->caller->gone(a->caller->arg) ? -EINTR : 0;
}

static int leader_lost(const struct forwarding *a)
{
	return reterr_set(a->err, -EIO,
			  "the leader of the cluster, member %u, was lost before it replied: "
			  "the outcome of the request is unknown",
			  a->leader.node);
}

/* A silent leader may still reply, so wait until the term or the leader changes. */
static int check_still(const struct forwarding *a)
{
	const struct core *core = &a->cluster->core;

	int r = check_wanted(a);
	return r == 0 && (core->state.term != a->term || core->leader != a->leader.node)
		       ? leader_lost(a)
		       : r;
}

static int leader_unreachable(const struct forwarding *a)
{
	return reterr_set(a->err, -EROFS,
			  "this member cannot reach the leader of its cluster, member %u at %s",
			  a->leader.node, a->leader.address);
}

static int find_leader(struct forwarding *a, uint64_t until_ms)
{
	struct cluster *cluster = a->cluster;
	const struct member *leader;

	while (!(leader = leader_of(cluster))) {
		int r = check_wanted(a);
		if (r < 0)
			return r;
		if (clock_now_ms() >= until_ms)
			return reterr_set(
				a->err, -EROFS,
				"this member has no contact with a leader of its cluster, or is "
				"still catching up: see `protofs cluster status`");
		wait_until(&cluster->progress, &cluster->lock, clock_now_ms() + POLL_MS);
	}
	a->leader = *leader;
	a->term = cluster->core.state.term;
	return check_wanted(a);
}

static bool has_copy(struct cluster *cluster, const struct request *request,
		     const struct answer *answer)
{
	struct segment_source *source = cluster->source;
	struct source_segment segment;
	struct source_root root;

	if (request->kind == REQUEST_APPEND && request->data.size > 0 && answer->result.code == 0)
		return source->ops->find(source, &request->at.segment, &segment) &&
		       segment.length >= request->at.length + request->data.size;
	source->ops->root(source, &root);
	return root.seq >= answer->newest && core_visible_root(&cluster->core) >= answer->newest;
}

static int wait_for_copy(const struct forwarding *a, const struct request *request,
			 const struct answer *answer)
{
	const uint64_t until_ms = clock_now_ms() + COPY_WAIT_MS;
	int r;

	while ((r = check_wanted(a)) == 0 && !has_copy(a->cluster, request, answer)) {
		r = check_still(a);
		if (r == 0 && clock_now_ms() >= until_ms)
			r = reterr_set(a->err, -EIO,
				       "the leader has executed the request, but the result is not "
				       "replicated to this member: is its disk full?");
		if (r < 0)
			break;
		wait_until(&a->cluster->replicated, &a->cluster->lock, clock_now_ms() + POLL_MS);
	}
	return r;
}

static int take_connection(const struct forwarding *a, struct pooled_link **ret)
{
	struct cluster *cluster = a->cluster;
	int r;

	while ((r = check_still(a)) == 0) {
		*ret = pooled_link_take(cluster->pool, POOL_SIZE);
		if (*ret)
			return 0;
		wait_until(&cluster->pool_free, &cluster->lock, clock_now_ms() + POLL_MS);
	}
	return r;
}

/* ---- With a connection, and without LOCK ----------------------------------------------------- */

/* -ERR_NOT_LEADER: the leader is unreachable, and nothing was sent. */
static int ensure_connected(const struct forwarding *a, struct pooled_link *connection)
{
	const struct net *net = &a->cluster->net;
	CLEANUP(buf_done) struct buf bytes = {.max = 0};
	uint8_t type;

	pooled_link_prepare(connection, a->term);
	/* An idle connection is readable only if it was closed. */
	if (connection->link && connection->link->ops->receive(connection->link, 0, &type, &bytes,
							       nullptr) != -ETIMEDOUT)
		pooled_link_close(connection);
	if (connection->link || net->dial(net->arg, &a->leader, &connection->link, nullptr) == 0)
		return 0;
	connection->link = nullptr;
	return -ERR_NOT_LEADER;
}

static int receive_answer(const struct forwarding *a, struct link *link, struct answer *ret)
{
	CLEANUP(buf_done) struct buf bytes = {.max = 2 * sizeof(*ret)};
	uint8_t type;
	int r;

	while ((r = link->ops->receive(link, POLL_MS, &type, &bytes, nullptr)) == -ETIMEDOUT) {
		mutex_lock(&a->cluster->lock);
		r = check_still(a);
		mutex_unlock(&a->cluster->lock);
		if (r < 0)
			return r;
	}
	if (r == 0)
		r = answer_read(type, buf_slice(&bytes), ret);
	return r < 0 ? leader_lost(a) : 0;
}

/* ---- Under LOCK, which is released during I/O ------------------------------------------------ */

/* -ERR_NOT_LEADER: the request had no effect, and can be retried. */
static int exchange(const struct forwarding *a, struct pooled_link *connection,
		    const struct request *request, struct answer *ret)
{
	mutex_unlock(&a->cluster->lock);
	int r = ensure_connected(a, connection);
	if (r == 0)
		r = request_send(connection->link, request, nullptr) < 0
			    ? leader_lost(a)
			    : receive_answer(a, connection->link, ret);
	if (r < 0)
		pooled_link_close(connection);
	connection->used_ms = clock_now_ms();
	mutex_lock(&a->cluster->lock);
	if (r == 0 && ret->result.code == -ERR_NOT_LEADER)
		return -ERR_NOT_LEADER;
	/* The mount itself waits for the replay of an update. */
	return r < 0 || request->kind == REQUEST_UPDATE ? r : wait_for_copy(a, request, ret);
}

static int ask_once(struct forwarding *a, const struct request *request, uint64_t until_ms,
		    struct answer *ret)
{
	struct request addressed = *request;
	struct pooled_link *connection;

	int r = find_leader(a, until_ms);
	if (r == 0)
		r = take_connection(a, &connection);
	if (r != 0)
		return r;
	if (request->kind == REQUEST_UPDATE)
		addressed.base_seq = a->term;
	r = exchange(a, connection, &addressed, ret);
	connection->taken = false;
	(void)pthread_cond_signal(&a->cluster->pool_free);
	return r;
}

/* ---- Entry points ---------------------------------------------------------------------------- */

int cluster_forward(struct cluster *cluster, const struct request *request,
		    const struct remote_caller *caller, uint64_t *ret_seq, struct reterr *err)
{
	struct forwarding a = {.cluster = cluster, .caller = caller, .err = err};
	const uint64_t until_ms = clock_now_ms() + LEADER_WAIT_MS;
	struct answer answer = {.newest = 0};
	int r;

	mutex_lock(&cluster->lock);
	/* Retry: the leader may have just died, or may still be opening its store. */
	while ((r = ask_once(&a, request, until_ms, &answer)) == -ERR_NOT_LEADER &&
	       clock_now_ms() < until_ms)
		wait_until(&cluster->progress, &cluster->lock, clock_now_ms() + POLL_MS);
	mutex_unlock(&cluster->lock);
	if (r == -ERR_NOT_LEADER)
		return leader_unreachable(&a);
	*ret_seq = answer.published;
	if (r == 0 && answer.result.text[0] != '\0')
		return reterr_set(err, answer.result.code, "%s", answer.result.text);
	return r < 0 ? r : answer.result.code;
}

int cluster_send_update(struct cluster *cluster, struct slice bytes,
			const struct remote_caller *caller, struct update_reply *ret)
{
	const struct request request = {.kind = REQUEST_UPDATE, .data = bytes};
	struct forwarding a = {.cluster = cluster, .caller = caller};
	struct answer answer = {.newest = 0};
	int r;

	mutex_lock(&cluster->lock);
	if (cluster->attached_role == CLUSTER_LEADER) {
		r = updates_serve(cluster, cluster->identity.node, cluster->core.state.term, bytes,
				  ret);
	} else if (cluster->removed) {
		*ret = (struct update_reply){};
		(void)reterr_set(&ret->error, -EIO, "this member was removed from its cluster");
		r = 0;
	} else {
		r = ask_once(&a, &request, clock_now_ms() + POLL_MS, &answer);
		*ret = (struct update_reply){answer.result, answer.published, answer.newest};
	}
	mutex_unlock(&cluster->lock);
	return r;
}

int cluster_report_holds(struct cluster *cluster, uint64_t round, const uint64_t *inodes,
			 size_t count, const struct remote_caller *caller, uint64_t *ret_round)
{
	CLEANUP(buf_done) struct buf data = {.max = REQUEST_DATA_MAX};
	uint8_t bytes[sizeof(*inodes)];
	uint64_t newest = 0;
	int r = 0;

	for (size_t i = 0; r == 0 && i < count; i++) {
		store_le64(bytes, inodes[i]);
		r = buf_append(&data, bytes, sizeof(bytes));
	}
	const struct request request = {
		.kind = REQUEST_HOLDS, .base_seq = round, .data = buf_slice(&data)};
	if (r == 0)
		r = cluster_forward(cluster, &request, caller, &newest, nullptr);
	if (r == 0)
		*ret_round = newest;
	return r;
}

/* Under LOCK. Succeeds without a leader: readers must not block, and publishing is a CAS. */
static int lock_once(struct forwarding *a, bool wait)
{
	struct cluster *cluster = a->cluster;
	const struct request request = {.kind = wait ? REQUEST_LOCK : REQUEST_TRY_LOCK};
	struct answer answer = {.newest = 0};

	if (cluster->attached_role == CLUSTER_LEADER) {
		int r = check_wanted(a);
		if (r == 0)
			r = root_lock_take(cluster, &cluster->locker, wait ? LOCK_TURN_MS : 0);
		if (r == 0)
			(void)recorder_await_root(cluster);
		return r;
	}
	int r = find_leader(a, 0);
	if (r == 0)
		r = exchange(a, &cluster->lock_connection, &request, &answer);
	if (r == 0)
		return answer.result.code == -EAGAIN ? -EAGAIN : 0;
	pooled_link_close(&cluster->lock_connection);
	return check_wanted(a);
}

int cluster_lock(struct cluster *cluster, bool wait, const struct remote_caller *caller)
{
	struct forwarding a = {.cluster = cluster, .caller = caller};
	int r;

	mutex_lock(&cluster->lock);
	do
		r = lock_once(&a, wait);
	while (r == -EAGAIN && wait);
	mutex_unlock(&cluster->lock);
	return r;
}

void cluster_unlock(struct cluster *cluster)
{
	const struct request request = {.kind = REQUEST_UNLOCK};
	struct pooled_link *connection = &cluster->lock_connection;

	mutex_lock(&cluster->lock);
	root_lock_release(cluster, &cluster->locker);
	mutex_unlock(&cluster->lock);
	if (connection->link && request_send(connection->link, &request, nullptr) < 0)
		pooled_link_close(connection);
}

void forward_close(struct cluster *cluster)
{
	mutex_assert_held(&cluster->lock);
	for (unsigned i = 0; i < POOL_SIZE; i++)
		pooled_link_close(&cluster->pool[i]);
	pooled_link_close(&cluster->lock_connection);
	root_lock_release(cluster, &cluster->locker);
}

uint64_t cluster_confirm(struct cluster *cluster)
{
	static const struct request all = {.kind = REQUEST_SYNC, .at.length = REQUEST_SYNC_POINT};
	uint64_t deadline_ms = clock_now_ms() + CONFIRM_MS, seq;
	const struct remote_caller caller = {.gone = waiting_is_past, .arg = &deadline_ms};
	const struct core *core = &cluster->core;

	int r = cluster_commit_point(cluster, &caller, nullptr);
	if (r == -EROFS)
		r = cluster_forward(cluster, &all, &caller, &seq, nullptr);
	mutex_lock(&cluster->lock);
	/* The partner of a sole voter can be forced to lead without its data. */
	const bool shared = cluster_config_majority(&core->state.config) > 1;
	const uint64_t term = r == 0 && shared ? core->state.term : 0;
	mutex_unlock(&cluster->lock);
	return term;
}

/* ---- Calls ----------------------------------------------------------------------------------- */

/* Without LOCK. -ERR_NOT_LEADER: the leader has not confirmed that it began the call. */
static int await_result(const struct forwarding *a, struct link *link, struct forwarded_call *call)
{
	CLEANUP(buf_done) struct buf bytes = {.max = sizeof(*call)};
	struct forwarded_progress progress;
	uint64_t heard_ms = clock_now_ms();
	bool has_begun = false;
	uint8_t type;

	for (;;) {
		int r = link->ops->receive(link, POLL_MS, &type, &bytes, nullptr);
		if (r == 0 && type == FRAME_RESULT &&
		    call_read_result(buf_slice(&bytes), call) == 0 &&
		    call->error.code != -ERR_NOT_LEADER && call->error.code != -ECANCELED)
			return 0;
		if (r == 0 && type == FRAME_PROGRESS &&
		    call_read_progress(buf_slice(&bytes), &progress) == 0) {
			has_begun = true;
			heard_ms = clock_now_ms();
			(void)call->report(call->arg, &progress);
		} else if (r != -ETIMEDOUT || clock_now_ms() >= heard_ms + LINK_SILENCE_MS) {
			return has_begun || r == -ETIMEDOUT ? leader_lost(a) : -ERR_NOT_LEADER;
		}
		mutex_lock(&a->cluster->lock);
		r = check_still(a);
		mutex_unlock(&a->cluster->lock);
		if (r < 0)
			return r;
	}
}

/* Under LOCK, which is released during I/O. A leader of the previous release only closes the connection. */
static int call_once(struct forwarding *a, struct forwarded_call *call, uint64_t until_ms)
{
	struct cluster *cluster = a->cluster;
	const struct cluster_status *view = &cluster->roster.view;
	struct link *link;

	int r = find_leader(a, until_ms);
	if (r < 0)
		return r;
	if (view->count > 0 && view->term == a->term && view->version.protocol < MESSAGE_VERSION)
		return reterr_set(
			a->err, -EROFS,
			"the leader, member %u at %s, has an older version of protofs, which takes no commands from other members: run this one there, or upgrade it",
			a->leader.node, a->leader.address);
	mutex_unlock(&cluster->lock);
	r = -ERR_NOT_LEADER;
	if (cluster->net.dial(cluster->net.arg, &a->leader, &link, nullptr) == 0) {
		if (call_send(link, call) == 0)
			r = await_result(a, link, call);
		link->ops->free(link);
	}
	mutex_lock(&cluster->lock);
	return r;
}

/* All calls are idempotent, so a lost confirmation does no harm. */
int cluster_call(struct cluster *cluster, struct forwarded_call *call,
		 const struct remote_caller *caller, struct reterr *err)
{
	struct forwarding a = {.cluster = cluster, .caller = caller, .err = err};
	const uint64_t until_ms = clock_now_ms() + LEADER_WAIT_MS;
	int r;

	mutex_lock(&cluster->lock);
	while ((r = call_once(&a, call, until_ms)) == -ERR_NOT_LEADER && clock_now_ms() < until_ms)
		wait_until(&cluster->progress, &cluster->lock, clock_now_ms() + POLL_MS);
	mutex_unlock(&cluster->lock);
	return r == -ERR_NOT_LEADER ? leader_unreachable(&a) : r;
}
