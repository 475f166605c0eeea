/* Both ends of CONTROL_BUCKET. */
#include "cluster/admin/bucket.h"

#include <errno.h>

#include "base/clock.h"
#include "cluster/admin/control_client.h"
#include "cluster/runtime/running.h"

constexpr int REOPEN_MS = 60000;
constexpr int POLL_MS = 50;

void bucket_serve(struct cluster *cluster, struct link *link, struct slice payload)
{
	CLEANUP(buf_done) struct buf reply = {.max = CONTROL_SIZE_MAX};
	const struct cluster_options *options = &cluster->options;
	struct control_request request;
	struct reterr err = {};

	int r = control_authorize(cluster, link, CONTROL_BUCKET, payload, &request, &err);
	if (r == 0 && (!options->add_bucket || request.node >= CLUSTER_BUCKET_STEPS))
		r = -ENOSYS;
	if (r == 0)
		r = options->add_bucket(options->arg, cluster, request.node, request.payload, &err);
	control_reply(cluster, link, r, &err, &reply);
}

static int read_status(int r, const struct buf *reply, struct cluster_status *ret,
		       struct reterr *err)
{
	if (r == 0 && control_read_status(buf_slice(reply), ret) < 0)
		return reterr_set(err, -EBADMSG, "the reply of a member is malformed");
	return r;
}

static int check_member(const struct identity *identity, const struct member *member,
			struct reterr *err)
{
	CLEANUP(buf_done) struct buf reply = {};
	struct cluster_status status = {};
	struct reterr why = {};

	const int r = control_call(identity, member->address, member->node,
				   &(struct control_request){.type = CONTROL_STATUS}, &reply, &why);
	if (read_status(r, &reply, &status, &why) < 0)
		return reterr_set(
			err, -EAGAIN,
			"all members must take the bucket, and member %u does not answer (%s): mount or remove it",
			member->node, why.text);
	if (status.version.protocol < MESSAGE_VERSION)
		return reterr_set(
			err, -EAGAIN,
			"all members must take the bucket, and member %u at %s has an older version of protofs: upgrade it first",
			member->node, member->address);
	return 0;
}

/* RET has the members, with the leader as the last. */
static int list_members(const struct identity *identity, struct cluster_config *ret,
			struct reterr *err)
{
	CLEANUP(buf_done) struct buf reply = {};
	struct cluster_status status = {};
	uint32_t node;

	int r = control_call_any(identity, &(struct control_request){.type = CONTROL_STATUS}, &node,
				 &reply, err);
	r = read_status(r, &reply, &status, err);
	if (r == 0 && status.leader == 0)
		r = reterr_set(err, -EAGAIN,
			       "the cluster has no leader: see `protofs cluster status`");
	ret->count = 0;
	for (unsigned i = 0; r == 0 && i < status.count; i++) {
		const struct member *member = &status.members[i].member;
		r = check_member(identity, member, err);
		if (member->node != status.leader)
			ret->members[ret->count++] = *member;
	}
	for (unsigned i = 0; r == 0 && i < status.count; i++)
		if (status.members[i].member.node == status.leader)
			ret->members[ret->count++] = status.members[i].member;
	return r;
}

static int take_step(const struct identity *identity, const struct member *member,
		     enum cluster_bucket_step step, struct slice settings, struct reterr *err)
{
	CLEANUP(buf_done) struct buf reply = {};
	const struct control_request request = {
		.type = CONTROL_BUCKET, .node = step, .payload = settings};
	const uint64_t until_ms = clock_now_ms() + REOPEN_MS;
	struct reterr why = {};
	int r;

	while ((r = control_call(identity, member->address, member->node, &request, &reply,
				 &why)) == -EINPROGRESS &&
	       clock_now_ms() < until_ms)
		clock_sleep_ms(POLL_MS);
	if (r == 0)
		return 0;
	return reterr_set(err, r, "member %u: %s%s", member->node, why.text,
			  step == CLUSTER_BUCKET_CHECK
				  ? ""
				  : ". Some members may have the bucket now: repeat the command");
}

int bucket_add(const struct identity *identity, struct slice settings, struct reterr *err)
{
	struct cluster_config all;

	int r = list_members(identity, &all, err);
	for (enum cluster_bucket_step step = 0; r == 0 && step < CLUSTER_BUCKET_STEPS; step++)
		for (unsigned i = 0; r == 0 && i < all.count; i++)
			r = take_step(identity, &all.members[i], step, settings, err);
	return r;
}
