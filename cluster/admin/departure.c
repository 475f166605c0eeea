/* Both ends of CONTROL_DEPARTURE. */
#include "cluster/admin/departure.h"

#include <errno.h>

#include "cluster/admin/control_client.h"
#include "cluster/runtime/running.h"

constexpr int ANSWER_SIZE = 10;
constexpr int ANSWER_MS = 3000;

void departure_serve(struct cluster *cluster, struct link *link, struct slice payload)
{
	CLEANUP(buf_done) struct buf reply = {.max = CONTROL_SIZE_MAX};
	struct departure_answer answer = {};
	struct control_request request;
	struct reterr err = {};

	int r = control_authorize(cluster, link, CONTROL_DEPARTURE, payload, &request, &err);
	if (r == 0 && cluster->options.departure)
		cluster->options.departure(cluster->options.arg, &answer);
	uint8_t bytes[ANSWER_SIZE] = {answer.stopping, (uint8_t)answer.upload};
	store_le64(bytes + 2, answer.backlog);
	if (r == 0)
		r = buf_append(&reply, bytes, sizeof(bytes));
	control_reply(cluster, link, r, &err, &reply);
}

/* False if MEMBER is gone. */
static bool ask(const struct identity *identity, const struct member *member,
		struct departure_answer *ret)
{
	CLEANUP(buf_done) struct buf reply = {};

	const int r = control_ask(identity, member,
				  &(struct control_request){.type = CONTROL_DEPARTURE}, ANSWER_MS,
				  &reply, nullptr);
	if (r == 0 && reply.size >= ANSWER_SIZE && reply.data[1] <= DEPARTURE_FINISHED) {
		*ret = (struct departure_answer){.stopping = reply.data[0] != 0,
						 .upload = (enum departure_upload)reply.data[1],
						 .backlog = load_le64(reply.data + 2)};
		return true;
	}
	return false;
}

void departure_survey(struct cluster *cluster, const struct identity *identity,
		      struct departure_survey *ret)
{
	struct departure_answer answer;
	struct cluster_status status;
	unsigned voters = 0, staying = 0;
	bool votes = false;

	*ret = (struct departure_survey){};
	cluster_status(cluster, &status);
	for (unsigned i = 0; i < status.count; i++) {
		const struct member *member = &status.members[i].member;
		const bool is_self = member->node == identity->node;
		const bool is_lost = status.role == CLUSTER_LEADER && !status.members[i].connected;

		voters += member->votes;
		votes |= is_self && member->votes;
		if (is_self || is_lost || !member->votes || !ask(identity, member, &answer))
			continue;
		staying += !answer.stopping;
		ret->stopping += answer.stopping;
		if (answer.upload != DEPARTURE_NO_UPLOADER &&
		    ret->leader.upload != DEPARTURE_UPLOADING)
			ret->leader = answer;
	}
	/* With etcd, either of two voters can go on alone. */
	const unsigned quorum =
		status.etcd && voters == 2 && !status.no_failover[0] ? 1 : voters / 2 + 1;
	if (!votes || staying >= quorum)
		ret->outlook = DEPARTURE_GOES_ON;
	else
		ret->outlook = staying + ret->stopping + 1 >= quorum ? DEPARTURE_LAST
								     : DEPARTURE_NO_QUORUM;
}
