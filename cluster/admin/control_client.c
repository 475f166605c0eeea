/* Sends administrative requests, and follows redirects to the leader. */
#include "cluster/admin/control_client.h"

#include <errno.h>

#include "base/model/errors.h"
#include "cluster/consensus/state.h"
#include "cluster/transport/identity.h"

constexpr int DIAL_MS = 5000;
constexpr int ANSWER_MS = 60000; /* a request may wait for a quorum */
constexpr int HOPS_MAX = 4;      /* the leader may change between redirects */

/* Decodes CONTROL_FAILED, and returns its error. */
static int take_failure(struct slice payload, struct control_failure *ret, struct reterr *err)
{
	int r = control_read_failure(payload, ret);
	if (r < 0)
		return reterr_set(
			err, r, "malformed reply: check that the protofs versions are compatible");
	return reterr_set(err, ret->code, "%s", ret->text);
}

/* FAILURE is set if the other end has refused, and its code is 0 otherwise. */
static int exchange(struct link *link, const struct control_request *request, unsigned timeout_ms,
		    struct buf *ret, struct control_failure *failure, struct reterr *err)
{
	CLEANUP(buf_done) struct buf payload = {.max = CONTROL_SIZE_MAX};
	uint8_t type = 0;

	failure->code = 0;
	int r = control_write_request(request, &payload);
	if (r < 0)
		return reterr_set(err, r, "out of memory");
	const struct iovec iov = {.iov_base = payload.data, .iov_len = payload.size};
	ret->max = CONTROL_SIZE_MAX;
	r = link->ops->send(link, (uint8_t)request->type, &iov, 1, err);
	if (r == 0)
		r = link->ops->receive(link, timeout_ms, &type, ret, err);
	if (r < 0 || type == CONTROL_DONE)
		return r;
	if (type != CONTROL_FAILED)
		return reterr_set(
			err, -EBADMSG,
			"unexpected reply: check that the protofs versions are compatible");
	return take_failure(buf_slice(ret), failure, err);
}

/* The local member is reached without the network, also if a redirect names it. */
static int dial(const struct identity *identity, const char *address, uint32_t node,
		struct link **ret, struct reterr *err)
{
	return node == identity->node ? link_dial_self(identity, DIAL_MS, ret, err)
				      : link_dial(identity, address, node, DIAL_MS, ret, err);
}

/* Frees LINK, on which the first request is sent. */
static int call_on(const struct identity *identity, struct link *link,
		   const struct control_request *request, struct buf *ret, struct reterr *err)
{
	struct control_failure failure = {};

	for (int hops = 1;; hops++) {
		int r = exchange(link, request, ANSWER_MS, ret, &failure, err);
		link->ops->free(link);
		if (r == 0 && request->type == CONTROL_PROMOTE && failure.warning[0])
			return buf_append_text(ret, failure.warning);
		if (r != -ERR_NOT_LEADER || failure.leader == 0 || hops == HOPS_MAX)
			return r;
		r = dial(identity, failure.address, failure.leader, &link, err);
		if (r < 0)
			return r;
	}
}

int control_call(const struct identity *identity, const char *address, uint32_t node,
		 const struct control_request *request, struct buf *ret, struct reterr *err)
{
	struct link *link;

	int r = dial(identity, address, node, &link, err);
	return r < 0 ? r : call_on(identity, link, request, ret, err);
}

int control_ask(const struct identity *identity, const struct member *member,
		const struct control_request *request, unsigned timeout_ms, struct buf *ret,
		struct reterr *err)
{
	struct control_failure failure;
	struct link *link;

	int r = link_dial(identity, member->address, member->node, timeout_ms, &link, err);
	if (r < 0)
		return r == -EPROTO ? r : -EHOSTUNREACH;
	r = exchange(link, request, timeout_ms, ret, &failure, err);
	link->ops->free(link);
	return r;
}

/* Whether R justifies trying another member. */
static bool is_unreachable(int r)
{
	return r == -ECONNREFUSED || r == -ETIMEDOUT || r == -EPIPE || r == -EHOSTUNREACH ||
	       r == -ENETUNREACH || r == -ENOENT || r == -ERR_BLANK_PEER;
}

int control_call_any(const struct identity *identity, const struct control_request *request,
		     uint32_t *ret_node, struct buf *ret, struct reterr *err)
{
	struct reterr other_err = {};
	struct member_state state;
	struct link *link;

	*ret_node = identity->node;
	int r = link_dial_self(identity, DIAL_MS, &link, err);
	if (r == 0)
		return call_on(identity, link, request, ret, err);
	if ((r != -ECONNREFUSED && r != -ENOENT) ||
	    state_read(identity->directory, &state, nullptr) < 0)
		return r;
	for (unsigned i = 0; i < state.config.count; i++) {
		const struct member *member = &state.config.members[i];
		if (member->node == identity->node)
			continue;
		int other = control_call(identity, member->address, member->node, request, ret,
					 &other_err);
		if (is_unreachable(other))
			continue;
		*ret_node = member->node;
		if (other < 0 && err)
			*err = other_err;
		return other;
	}
	return r;
}

static int call_anonymous(const char *address, const uint8_t *fingerprint,
			  const struct control_request *request, struct buf *ret,
			  struct reterr *err)
{
	struct control_failure failure;
	struct link *link;

	int r = link_dial_anonymous(address, fingerprint, DIAL_MS, &link, err);
	if (r < 0)
		return r;
	r = exchange(link, request, ANSWER_MS, ret, &failure, err);
	link->ops->free(link);
	return r;
}

int control_join(const struct join_token *token, const struct control_request *request,
		 struct buf *ret, struct reterr *err)
{
	return call_anonymous(token->address, token->fingerprint, request, ret, err);
}

int control_call_unverified(const char *address, const struct control_request *request,
			    struct buf *ret, struct reterr *err)
{
	return call_anonymous(address, nullptr, request, ret, err);
}
