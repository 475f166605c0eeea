/* The operator's side of a CA rotation: takes all members through its steps. */
#include <errno.h>
#include <inttypes.h>

#include "base/clock.h"
#include "cluster/admin/control_client.h"
#include "cluster/admin/rotation.h"

constexpr int SETTLE_MS = 5000;
constexpr int POLL_MS = 50;

struct rotation {
	const struct identity *identity;
	const struct ca *ca;
	bool shares_key;
	struct cluster_status status; /* of the leader, at the start */
	struct buf certificates[MEMBERS_MAX];
};

static int call(const struct rotation *rotation, const struct member *member,
		const struct control_request *request, struct buf *ret, struct reterr *err)
{
	struct reterr why = {};

	int r = control_call(rotation->identity, member->address, member->node, request, ret, &why);
	return r < 0 ? reterr_set(err, r, "member %" PRIu32 ": %s", member->node, why.text) : 0;
}

static int ask_status(const struct rotation *rotation, const struct member *member,
		      struct cluster_status *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf answer = {};

	int r = call(rotation, member, &(struct control_request){.type = CONTROL_STATUS}, &answer,
		     err);
	if (r == 0 && control_read_status(buf_slice(&answer), ret) < 0)
		r = reterr_set(err, -EBADMSG, "malformed reply");
	return r;
}

/* Only the leader is sure to know all members. */
static int ask_leader(const struct rotation *rotation, struct cluster_status *ret,
		      struct reterr *err)
{
	struct member member = {.node = rotation->identity->node};

	int r = ask_status(rotation, &member, ret, err);
	if (r < 0)
		return r;
	for (unsigned i = 0; i < ret->count; i++)
		if (ret->members[i].member.node == ret->leader)
			member = ret->members[i].member;
	if (ret->role != CLUSTER_LEADER)
		r = ask_status(rotation, &member, ret, err);
	if (r == 0 && ret->role != CLUSTER_LEADER)
		r = reterr_set(err, -EAGAIN, "the cluster has no leader now");
	return r;
}

static int check_members(struct rotation *rotation, struct reterr *err)
{
	struct cluster_status status = {};

	int r = ask_leader(rotation, &rotation->status, err);
	for (unsigned i = 0; r == 0 && i < rotation->status.count; i++) {
		const struct member *member = &rotation->status.members[i].member;
		r = ask_status(rotation, member, &status, err);
	}
	return r;
}

/* A member that joined before the others refused join tokens would be left with the old CA. */
static int check_unchanged(const struct rotation *rotation, struct reterr *err)
{
	struct cluster_status now = {};

	int r = ask_leader(rotation, &now, err);
	bool same = now.count == rotation->status.count;
	for (unsigned i = 0; same && i < now.count; i++)
		same = now.members[i].member.node == rotation->status.members[i].member.node;
	return r < 0 || same ? r : reterr_set(err, -EAGAIN, "the membership has changed");
}

/* RETIRE ends a member's connections. The next member waits, so that a quorum stays connected. */
static void await_connections(const struct rotation *rotation)
{
	const uint64_t until_ms = clock_now_ms() + SETTLE_MS;
	struct cluster_status status = {};
	bool settled = false;

	while (!settled && clock_now_ms() < until_ms) {
		clock_sleep_ms(POLL_MS);
		settled = ask_leader(rotation, &status, nullptr) == 0;
		for (unsigned i = 0; settled && i < status.count; i++)
			settled = status.members[i].connected;
	}
}

static int step_one(struct rotation *rotation, enum control_type type, unsigned at,
		    struct reterr *err)
{
	CLEANUP(ca_secret_done) struct buf tail = {.max = CONTROL_SIZE_MAX};
	CLEANUP(buf_done) struct buf answer = {};
	const struct member *member = &rotation->status.members[at].member;
	struct rotation_step step = {.ca = buf_slice(&rotation->ca->certificate)};

	if (type == CONTROL_ISSUE)
		step.certificate = buf_slice(&rotation->certificates[at]);
	if (type == CONTROL_ISSUE && rotation->shares_key)
		step.ca_key = buf_slice(&rotation->ca->key);
	if (rotation_write_step(&step, &tail) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	const struct control_request request = {.type = type, .payload = buf_slice(&tail)};
	int r = call(rotation, member, &request, &answer, err);
	if (r == 0 && type == CONTROL_TRUST)
		r = ca_certify(rotation->ca, buf_slice(&answer), &rotation->identity->cluster,
			       member->node, &rotation->certificates[at], err);
	if (r == 0 && type == CONTROL_RETIRE)
		await_connections(rotation);
	return r;
}

static int step_all(struct rotation *rotation, enum control_type type, struct reterr *err)
{
	int r = 0;

	for (unsigned i = 0; r == 0 && i < rotation->status.count; i++)
		r = step_one(rotation, type, i, err);
	return r;
}

int rotation_run(const struct identity *identity, const struct ca *own_ca, struct reterr *err)
{
	CLEANUP(ca_done) struct ca generated = {};
	struct rotation rotation = {
		.identity = identity, .ca = own_ca ? own_ca : &generated, .shares_key = !own_ca};
	struct reterr why = {};

	int r = check_members(&rotation, &why);
	if (r < 0)
		return reterr_set(err, r,
				  "%s. Nothing was changed: mount or remove each member that "
				  "is missing",
				  why.text);
	if (!own_ca)
		r = ca_make(&identity->cluster, &generated.certificate, &generated.key, &why);
	if (r == 0)
		r = step_all(&rotation, CONTROL_TRUST, &why);
	if (r == 0)
		r = check_unchanged(&rotation, &why);
	if (r == 0)
		r = step_all(&rotation, CONTROL_ISSUE, &why);
	if (r == 0)
		r = step_all(&rotation, CONTROL_RETIRE, &why);
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		buf_done(&rotation.certificates[i]);
	return r < 0 ? reterr_set(err, r,
				  "%s. The members still accept the old CA: repeat the command",
				  why.text)
		     : 0;
}
