/* Authorizes and executes administrative requests in a running member. */
#include "cluster/admin/control.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/model/errors.h"
#include "base/model/layout.h"
#include "cluster/admin/control_client.h"
#include "cluster/admin/control_message.h"
#include "cluster/admin/discovery.h"
#include "cluster/cluster.h"
#include "cluster/offers.h"
#include "cluster/transport/address.h"
#include "cluster/transport/ca.h"

/* A request in progress. */
struct service {
	struct cluster *cluster;
	const struct identity *identity;
	const struct control_request *request;
	struct buf *answer; /* payload of CONTROL_DONE */
	bool is_repeated;   /* a JOIN that has a receipt */
};

/* ---- Requests from members ------------------------------------------------------------------- */

static int serve_status(struct service *service, struct reterr *err)
{
	struct cluster_status status;
	cluster_status(service->cluster, &status);
	if (service->request->node == CONTROL_WITH_UPLOAD)
		cluster_get_upload(service->cluster, &status.upload);
	int r = control_write_status(&status, service->answer);
	return r < 0 ? reterr_set(err, r, "out of memory") : 0;
}

/* A new member would miss steps of the rotation, and the old CA must not lead to the new key. */
static int check_not_rotating(const struct identity *identity, struct reterr *err)
{
	if (!identity_has_file(identity, TRUSTED_FILE))
		return 0;
	return reterr_set(err, -EBUSY,
			  "the cluster is replacing its CA. If that was interrupted, repeat "
			  "`protofs cluster rotate`");
}

static int serve_invite(struct service *service, struct reterr *err)
{
	char token_text[JOIN_TOKEN_SIZE];
	int r = check_not_rotating(service->identity, err);
	if (r == 0)
		r = join_token_issue(service->identity, service->request->valid_s, token_text, err);
	if (r == 0)
		r = buf_append_text(service->answer, token_text);
	return r;
}

static int serve_remove(struct service *service, struct reterr *err)
{
	return cluster_remove(service->cluster, service->request->node, err);
}

static int serve_promote(struct service *service, struct reterr *err)
{
	const uint32_t node = service->request->node;

	if (cluster_offers_more_than(service->cluster, node) &&
	    buf_printf(
		    service->answer,
		    "member %" PRIu32
		    " has not yet reported a `protofs run` for a command of the last leader, "
		    "so it may hand over again in a few seconds. Start one there, or set run_handover=no",
		    node) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	return cluster_promote(service->cluster, node, err);
}

static int serve_force(struct service *service, struct reterr *err)
{
	return cluster_force(service->cluster, service->request->node, err);
}

static int serve_coordinator(struct service *service, struct reterr *err)
{
	struct cluster_config config;
	struct cluster_status status;

	cluster_get_config(service->cluster, &config);
	cluster_status(service->cluster, &status);
	const char *const lines[][2] = {
		{"coordinator", config.etcd.urls[0] ? config.etcd.urls : "embedded"},
		{"etcd-cacert", config.etcd.cacert},
		{"etcd-cert", config.etcd.cert},
		{"etcd-key", config.etcd.key},
		{"etcd-user", config.etcd.user},
		{"etcd-password-file", config.etcd.password_file},
		{"no failover", status.no_failover},
	};
	for (size_t i = 0; i < ARRAY_SIZE(lines); i++)
		if (lines[i][1][0] &&
		    buf_printf(service->answer, "%-12s %s\n", lines[i][0], lines[i][1]) < 0)
			return reterr_set(err, -ENOMEM, "out of memory");
	return 0;
}

static int serve_set_coordinator(struct service *service, struct reterr *err)
{
	return cluster_set_coordinator(service->cluster, &service->request->etcd, err);
}

/* Removes the member whose address a blank peer now has. */
static int remove_former_self(struct service *service, struct reterr *err)
{
	struct cluster_status status;

	cluster_status(service->cluster, &status);
	for (unsigned i = 0; i < status.count; i++) {
		const struct cluster_member_status *former = &status.members[i];
		if (strcmp(former->member.address, service->request->address) != 0)
			continue;
		if (status.role == CLUSTER_LEADER && former->connected)
			return reterr_set(err, -EEXIST,
					  "member %" PRIu32 " still answers at its address, %s",
					  former->member.node, former->member.address);
		return cluster_remove(service->cluster, former->member.node, err);
	}
	return 0;
}

static int serve_add(struct service *service, struct reterr *err)
{
	struct member member = {.store = service->request->store};
	struct cluster_config config;
	struct address address;

	int r = address_split(service->request->address, &address, err);
	if (r == 0 && service->request->type == CONTROL_REPLACE)
		r = remove_former_self(service, err);
	if (r < 0)
		return r;
	(void)snprintf(member.address, sizeof(member.address), "%s", service->request->address);
	r = cluster_add(service->cluster, &member, &config, err);
	if (r == 0 && cluster_config_write(&config, service->answer) < 0)
		r = reterr_set(err, -ENOMEM, "out of memory");
	return r;
}

/* ---- Requests with a join token -------------------------------------------------------------- */

/* Adds the joining member, forwarding to the leader if necessary. */
static int add_on_leader(struct service *service, struct cluster_config *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf answer = {.max = CONTROL_SIZE_MAX};
	struct control_request request = *service->request;
	struct service add = *service;
	struct cluster_status status;

	request.type = request.type == CONTROL_ENROLL ? CONTROL_REPLACE : CONTROL_ADD;
	request.payload = (struct slice){};
	memset(request.secret, 0, sizeof(request.secret));
	add.request = &request;
	add.answer = &answer;
	int r = serve_add(&add, err);
	if (r == -ERR_NOT_LEADER) {
		cluster_status(service->cluster, &status);
		for (unsigned i = 0; i < status.count; i++)
			if (status.members[i].member.node == status.leader)
				r = control_call(service->identity,
						 status.members[i].member.address, status.leader,
						 &request, &answer, err);
	}
	if (r < 0)
		return r;
	struct slice config = buf_slice(&answer);
	r = cluster_config_take(&config, ret);
	return r < 0 ? reterr_set(err, r, "the leader's reply is malformed") : 0;
}

/* The id of the member with this STORE, or 0. */
static uint32_t node_of(const struct cluster_config *config, const struct uuid *store)
{
	for (unsigned i = 0; i < config->count; i++)
		if (uuid_equal(&config->members[i].store, store))
			return config->members[i].node;
	return 0;
}

/* Checks that the requester is a member. Needs no leader: the new CA may not have a quorum yet. */
static int find_renewing(struct service *service, struct cluster_config *ret, struct reterr *err)
{
	const struct control_request *request = service->request;

	cluster_get_config(service->cluster, ret);
	if (request->node != 0 && node_of(ret, &request->store) == request->node)
		return 0;
	return reterr_set(err, -ENOENT,
			  "the member that issued the join token does not know this store. "
			  "Either it belongs to another cluster, or it was removed, or it has "
			  "joined while that member was unreachable. In the last case, begin "
			  "again with --new-authority here");
}

/* A repeated join adds no member, and never replaces a voter by an empty store. */
static int find_joined(struct service *service, struct cluster_config *ret, struct reterr *err)
{
	const struct control_request *request = service->request;

	cluster_get_config(service->cluster, ret);
	const struct member *member = cluster_config_find(ret, node_of(ret, &request->store));
	if (!member || member->votes || !join_token_made(request->secret, &request->store))
		return reterr_set(err, -EACCES,
				  "this join token was used, by a member that was since mounted or "
				  "removed: `protofs cluster invite` issues another one");
	ret->term = 0; /* as from cluster_add() */
	return 0;
}

static int find_or_add(struct service *service, struct cluster_config *ret, struct reterr *err)
{
	if (service->request->type == CONTROL_RENEW)
		return find_renewing(service, ret, err);
	return service->is_repeated ? find_joined(service, ret, err)
				    : add_on_leader(service, ret, err);
}

/* Reads the CA, with its key only if the requester needs a signature. */
static int read_ca(const struct identity *identity, bool signs, struct ca *ret, struct reterr *err)
{
	int r = check_not_rotating(identity, err);
	if (r < 0)
		return r;
	if (signs && !identity_has_file(identity, "ca.key"))
		return reterr_set(err, -ENOKEY,
				  "the members do not have the key of their CA: give --ca-cert and "
				  "--ca-key");
	r = identity_read_file(identity, "ca.pem", &ret->certificate, err);
	return r < 0 || !signs ? r : identity_read_file(identity, "ca.key", &ret->key, err);
}

/*
 * A trial signature validates the request first, so that little can fail after the member is added.
 * A requester that has the key of the CA sends no signing request, and certifies itself.
 */
static int admit(struct service *service, struct reterr *err)
{
	CLEANUP(ca_done) struct ca ca = {};
	CLEANUP(buf_done) struct buf certificate = {};
	const struct slice request = service->request->payload;
	const struct identity *identity = service->identity;
	struct control_joined joined = {.cluster = identity->cluster,
					.block_size = identity->block_size,
					.settings = cluster_settings(service->cluster)};

	int r = read_ca(identity, request.size > 0, &ca, err);
	if (r == 0 && request.size > 0)
		r = ca_sign(buf_slice(&ca.certificate), buf_slice(&ca.key), request, UINT32_MAX, 0,
			    &certificate, err);
	if (r == 0)
		r = find_or_add(service, &joined.config, err);
	if (r < 0)
		return r;
	joined.node = node_of(&joined.config, &service->request->store);
	if (request.size > 0)
		r = ca_certify(&ca, request, &identity->cluster, joined.node, &certificate, err);
	if (r < 0)
		return r;
	joined.ca = buf_slice(&ca.certificate);
	joined.ca_key = buf_slice(&ca.key);
	joined.certificate = buf_slice(&certificate);
	r = control_write_joined(&joined, service->answer);
	return r < 0 ? reterr_set(err, r, "out of memory") : 0;
}

/* A joining store proposes its UUID before it knows the cluster's layout. */
static int admit_in_layout(struct service *service, struct reterr *err)
{
	struct control_request request = *service->request;
	struct service admitting = *service;
	struct cluster_config config;
	cluster_get_config(service->cluster, &config);
	if (request.type != CONTROL_RENEW)
		layout_encode(layout_of(&config.members[0].store), &request.store);
	admitting.request = &request;
	return admit(&admitting, err);
}

static int serve_token(struct service *service, struct reterr *err)
{
	const struct control_request *request = service->request;
	uint64_t until_s;

	int r = join_token_has_receipt(service->identity, request->secret, &request->attempt, err);
	if (r < 0)
		return r;
	service->is_repeated = r > 0;
	if (service->is_repeated)
		return admit_in_layout(service, err);
	r = join_token_redeem(service->identity, request->secret, &until_s, err);
	if (r < 0)
		return r;
	r = admit_in_layout(service, err);
	if (r < 0)
		join_token_restore(service->identity, request->secret, until_s);
	else
		join_token_keep_receipt(service->identity, request->secret, &request->attempt,
					until_s);
	return r;
}

/* ---- Requests with the secret ---------------------------------------------------------------- */

static int serve_discover(struct service *service, struct reterr *err)
{
	CLEANUP(buf_done) struct buf ca = {};
	struct discovery self = {.is_member = true};

	int r = identity_read_file(service->identity, "ca.pem", &ca, err);
	if (r == 0)
		r = ca_fingerprint(buf_slice(&ca), self.fingerprint, err);
	return r < 0 ? r
		     : discovery_answer(cluster_secret(service->cluster), service->request, &self,
					service->answer, err);
}

static int serve_enroll(struct service *service, struct reterr *err)
{
	char id[UUID_TEXT_LENGTH + 1];
	struct cluster_status status;

	int r = discovery_check(cluster_secret(service->cluster), SECRET_ENROLL, service->request,
				err);
	if (r == 0)
		r = admit_in_layout(service, err);
	cluster_status(service->cluster, &status);
	if (r != -EAGAIN || status.majority)
		return r;
	return reterr_set(
		err, r,
		"the cluster has no %s. If a majority has lost its stores, start that member again with `--recover %s`",
		status.leader ? "majority" : "leader",
		uuid_format(&service->identity->cluster, id));
}

/* ---- Dispatch -------------------------------------------------------------------------------- */

static int (*const services[])(struct service *service, struct reterr *err) = {
	[CONTROL_STATUS - CONTROL_TYPE_FIRST] = serve_status,
	[CONTROL_INVITE - CONTROL_TYPE_FIRST] = serve_invite,
	[CONTROL_JOIN - CONTROL_TYPE_FIRST] = serve_token,
	[CONTROL_ADD - CONTROL_TYPE_FIRST] = serve_add,
	[CONTROL_REMOVE - CONTROL_TYPE_FIRST] = serve_remove,
	[CONTROL_RENEW - CONTROL_TYPE_FIRST] = serve_token,
	[CONTROL_PROMOTE - CONTROL_TYPE_FIRST] = serve_promote,
	[CONTROL_FORCE - CONTROL_TYPE_FIRST] = serve_force,
	[CONTROL_COORDINATOR - CONTROL_TYPE_FIRST] = serve_coordinator,
	[CONTROL_SET_COORDINATOR - CONTROL_TYPE_FIRST] = serve_set_coordinator,
	[CONTROL_DISCOVER - CONTROL_TYPE_FIRST] = serve_discover,
	[CONTROL_ENROLL - CONTROL_TYPE_FIRST] = serve_enroll,
	[CONTROL_REPLACE - CONTROL_TYPE_FIRST] = serve_add,
};

/* A removed member's certificate stays valid, so check the configuration. */
static int check_peer(struct cluster *cluster, uint32_t peer, uint8_t type, struct reterr *err)
{
	struct cluster_status status;

	if (type == CONTROL_JOIN || type == CONTROL_RENEW || type == CONTROL_DISCOVER ||
	    type == CONTROL_ENROLL)
		return 0;
	if (peer == 0)
		return reterr_set(err, -EACCES, "only members can make this request");
	cluster_status(cluster, &status);
	for (unsigned i = 0; i < status.count; i++)
		if (status.members[i].member.node == peer)
			return 0;
	return reterr_set(err, -EACCES,
			  "member %" PRIu32
			  " was removed from the cluster: delete its store, and let "
			  "an empty one join",
			  peer);
}

/* Redirects the client to the leader. */
static void name_leader(struct cluster *cluster, struct control_failure *failure)
{
	struct cluster_status status;

	cluster_status(cluster, &status);
	for (unsigned i = 0; i < status.count; i++)
		if (status.members[i].member.node == status.leader) {
			failure->leader = status.leader;
			(void)snprintf(failure->address, sizeof(failure->address), "%s",
				       status.members[i].member.address);
		}
}

void control_reply(struct cluster *cluster, struct link *link, int r, const struct reterr *err,
		   struct buf *payload)
{
	struct control_failure failure = {.code = r};

	if (r < 0) {
		if (r == -ERR_NOT_LEADER && cluster)
			name_leader(cluster, &failure);
		if (r == -ERR_NOT_LEADER && payload->size > 0 &&
		    payload->size < sizeof(failure.warning))
			memcpy(failure.warning, payload->data, payload->size);
		(void)snprintf(failure.text, sizeof(failure.text), "%s",
			       err->code ? err->text : strerror(-r));
		buf_clear(payload);
		if (control_write_failure(&failure, payload) < 0)
			return;
	}
	const struct iovec iov = {.iov_base = payload->data, .iov_len = payload->size};
	r = link->ops->send(link, r < 0 ? CONTROL_FAILED : CONTROL_DONE, &iov, 1, nullptr);
	(void)r; /* the client notices a lost reply */
}

int control_authorize(struct cluster *cluster, const struct link *link, uint8_t type,
		      struct slice payload, struct control_request *ret, struct reterr *err)
{
	int r = check_peer(cluster, link->peer, type, err);
	if (r == 0 && control_read_request(type, payload, ret) < 0)
		r = reterr_set(err, -EBADMSG, "malformed request");
	return r;
}

bool control_serve(struct cluster *cluster, const struct identity *identity, struct link *link,
		   uint8_t type, struct slice payload)
{
	CLEANUP(ca_secret_done) struct buf done = {.max = CONTROL_SIZE_MAX};
	struct control_request request;
	struct service service = {cluster, identity, &request, &done, false};
	struct reterr err = {};

	if (type < CONTROL_TYPE_FIRST || type - CONTROL_TYPE_FIRST >= (int)ARRAY_SIZE(services) ||
	    !services[type - CONTROL_TYPE_FIRST])
		return false;
	int r = control_authorize(cluster, link, type, payload, &request, &err);
	if (r == 0)
		r = services[type - CONTROL_TYPE_FIRST](&service, &err);
	control_reply(cluster, link, r, &err, &done);
	return true;
}
