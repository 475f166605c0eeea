/* Executes the requests and the calls that followers forward. */
#include "cluster/peers/peers.h"

#include <errno.h>

#include "base/model/errors.h"
#include "cluster/format/request_message.h"
#include "cluster/runtime/wake.h"
#include "cluster/services/services.h"

static bool is_over(void *arg)
{
	return !atomic_load(&((struct cluster *)arg)->serves);
}

/* Under LOCK. A removed member's certificate stays valid, so check the configuration. */
static int check_forwarder(struct cluster *cluster, uint32_t node, struct reterr *err)
{
	mutex_assert_held(&cluster->lock);
	if (!cluster_config_find(&cluster->core.state.config, node))
		return reterr_set(err, -EACCES, "this member was removed from its cluster");
	if (is_over(cluster) || cluster->core.phase != CORE_LEADER)
		return reterr_set(err, -ERR_NOT_LEADER, "member %u is not the leader",
				  cluster->identity.node);
	return 0;
}

/* Under LOCK, released during the call. The follower waits for the data, so it is sent at once. */
static int serve_with_store(struct cluster *cluster, const struct request *request,
			    struct answer *answer)
{
	mutex_assert_held(&cluster->lock);
	const struct remote_caller caller = {.gone = is_over, .arg = cluster};
	struct request_server *server = cluster->server;
	const struct remote_length end = {request->at.segment,
					  request->at.length + request->data.size};

	cluster->users++;
	mutex_unlock(&cluster->lock);
	int r = server->serve(server, request, &caller, &answer->published, &answer->result);
	if (r == 0 && request->kind == REQUEST_APPEND && request->data.size > 0)
		cluster->keeper.ops->expect(&cluster->keeper, &end, 1);
	if (r == 0 && request->kind == REQUEST_SYNC && uuid_is_zero(&request->at.segment) &&
	    request->at.length == REQUEST_SYNC_POINT)
		r = cluster_commit_point(cluster, &caller, &answer->result);
	mutex_lock(&cluster->lock);
	if (--cluster->users == 0)
		(void)pthread_cond_broadcast(&cluster->idle);
	return r;
}

/* Under LOCK, which may be released. Returns the newest committed root, which NODE is sent. */
static uint64_t send_newest_root(struct cluster *cluster, uint32_t node)
{
	const uint64_t seq = recorder_await_root(cluster);
	const struct peer *peer = core_peer(&cluster->core, node);

	mutex_assert_held(&cluster->lock);
	if (peer && peer->root_sent < seq)
		core_want_root(&cluster->core);
	cluster_wake_clients(cluster);
	return seq;
}

static int serve_update(struct cluster *cluster, uint32_t node, const struct request *request,
			struct answer *ret)
{
	struct update_reply reply;

	const int r = updates_serve(cluster, node, request->base_seq, request->data, &reply);
	if (r < 0)
		return r;
	*ret = (struct answer){
		.result = reply.error, .newest = reply.position, .published = reply.result};
	return reply.error.code;
}

static int serve_one(struct cluster *cluster, struct link *link, struct locker *locker,
		     const struct request *request)
{
	const bool locks = request->kind == REQUEST_LOCK || request->kind == REQUEST_TRY_LOCK;
	const bool reads_root = request->kind == REQUEST_SYNC &&
				uuid_is_zero(&request->at.segment) &&
				request->at.length == REQUEST_SYNC_ROOT;
	struct answer answer = {.newest = 0};

	mutex_lock(&cluster->lock);
	int r = check_forwarder(cluster, link->peer, &answer.result);
	if (request->kind == REQUEST_UNLOCK)
		root_lock_release(cluster, locker);
	else if (r == 0 && request->kind == REQUEST_HOLDS)
		r = holds_take(cluster, link->peer, request, &answer.published);
	else if (r == 0 && request->kind == REQUEST_UPDATE)
		r = serve_update(cluster, link->peer, request, &answer);
	else if (r == 0 && locks)
		r = root_lock_take(cluster, locker,
				   request->kind == REQUEST_LOCK ? LOCK_TURN_MS : 0);
	else if (r == 0 && !reads_root)
		r = serve_with_store(cluster, request, &answer);
	if (request->kind == REQUEST_PUBLISH || (r == 0 && (locks || reads_root)))
		answer.newest = send_newest_root(cluster, link->peer);
	mutex_unlock(&cluster->lock);
	if (r == 0 || answer.result.code == 0)
		answer.result.code = r;
	return request->kind == REQUEST_UNLOCK ? 0 : answer_send(link, &answer, nullptr);
}

static bool holds(struct cluster *cluster, const struct locker *locker)
{
	mutex_lock(&cluster->lock);
	const bool is_first = cluster->lockers == locker;
	mutex_unlock(&cluster->lock);
	return is_first;
}

void serve_requests(struct cluster *cluster, struct link *link, struct buf *bytes)
{
	struct locker locker = {.node = link->peer};
	uint8_t type = FRAME_REQUEST;
	struct request request;

	int r = atomic_fetch_add(&cluster->forwarders, 1) < FORWARDERS_MAX ? 0 : -EBUSY;
	while (r == 0 && request_read(type, buf_slice(bytes), &request) == 0) {
		r = serve_one(cluster, link, &locker, &request);
		if (r < 0)
			break;
		do
			r = link->ops->receive(link, LINK_SILENCE_MS, &type, bytes, nullptr);
		while (r == -ETIMEDOUT && holds(cluster, &locker));
	}
	atomic_fetch_sub(&cluster->forwarders, 1);
	mutex_lock(&cluster->lock);
	root_lock_release(cluster, &locker);
	mutex_unlock(&cluster->lock);
}

/* ---- Calls ----------------------------------------------------------------------------------- */

void cluster_serve_calls(struct cluster *cluster, const struct call_server *server)
{
	mutex_lock(&cluster->lock);
	cluster->calls.server = server ? *server : (struct call_server){};
	while (!server && cluster->calls.running > 0)
		wait_until(&cluster->idle, &cluster->lock, UINT64_MAX);
	mutex_unlock(&cluster->lock);
}

/* False if no mount serves calls. Otherwise RET stays valid until leave_server(). */
static bool enter_server(struct cluster *cluster, struct call_server *ret)
{
	mutex_lock(&cluster->lock);
	*ret = cluster->calls.server;
	cluster->calls.running += ret->serve != nullptr;
	mutex_unlock(&cluster->lock);
	return ret->serve != nullptr;
}

static void leave_server(struct cluster *cluster)
{
	mutex_lock(&cluster->lock);
	if (--cluster->calls.running == 0)
		(void)pthread_cond_broadcast(&cluster->idle);
	mutex_unlock(&cluster->lock);
}

void cluster_get_upload(struct cluster *cluster, struct leader_upload *ret)
{
	struct call_server server;

	*ret = (struct leader_upload){};
	if (!enter_server(cluster, &server))
		return;
	server.upload(server.arg, ret);
	leave_server(cluster);
}

/* The follower sends nothing after its call, so the link is readable only once it is closed. */
static bool send_progress(void *arg, const struct forwarded_progress *progress)
{
	CLEANUP(buf_done) struct buf bytes = {.max = 0};
	struct link *link = arg;
	uint8_t type;

	return link->ops->receive(link, 0, &type, &bytes, nullptr) == -ETIMEDOUT &&
	       call_send_progress(link, progress) == 0;
}

static int run_call(struct cluster *cluster, struct link *link, struct forwarded_call *call)
{
	struct call_server server;

	mutex_lock(&cluster->lock);
	int r = check_forwarder(cluster, link->peer, &call->error);
	mutex_unlock(&cluster->lock);
	if (r < 0)
		return r;
	if (!enter_server(cluster, &server))
		return -ERR_NOT_LEADER;
	/* The first report tells the follower that the call may take effect. */
	r = send_progress(link, &(struct forwarded_progress){}) ? server.serve(server.arg, call)
								: -EPIPE;
	leave_server(cluster);
	return r;
}

void serve_call(struct cluster *cluster, struct link *link, struct slice payload)
{
	struct forwarded_call call = {.report = send_progress, .arg = link};

	if (atomic_fetch_add(&cluster->forwarders, 1) < FORWARDERS_MAX &&
	    call_read(payload, &call) == 0) {
		call.error.code = run_call(cluster, link, &call);
		(void)call_send_result(link, &call); /* the follower notices a lost reply */
	}
	atomic_fetch_sub(&cluster->forwarders, 1);
}
