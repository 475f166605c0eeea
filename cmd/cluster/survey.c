/* Collects a cluster's status. Only the leader knows the lag, so it is located and then queried. */
#include "cmd/cluster/survey.h"

#include <errno.h>
#include <stdio.h>

#include "base/buf.h"
#include "base/fd.h"
#include "base/model/errors.h"
#include "cluster/admin/control_client.h"
#include "cluster/transport/address.h"
#include "process/views.h"
#include "store/locate/locate.h"

constexpr int PROBE_MS = 2000;

static const struct control_request request = {.type = CONTROL_STATUS};

static int take_status(struct survey *survey, const struct buf *answer, struct reterr *err)
{
	const struct slice payload = buf_slice(answer);

	int r = control_read_status(payload, &survey->status);
	if (r < 0)
		return reterr_set(err, r, "the member sent an invalid reply");
	survey->complete = survey->status.role == CLUSTER_LEADER;
	return 0;
}

static enum reach probe(const struct identity *identity, const struct member *member)
{
	struct link *link;

	int r = link_dial(identity, member->address, member->node, PROBE_MS, &link, nullptr);
	if (r == -ERR_BLANK_PEER)
		return REACH_BLANK;
	if (r < 0)
		return r == -EACCES ? REACH_FOREIGN : REACH_NONE;
	link->ops->free(link);
	return REACH_ANSWERS;
}

/*
 * Queries the leader or, if none is known, every peer: the local member may be partitioned, or
 * removed (-EACCES).
 */
static int ask_others(const struct identity *identity, struct survey *survey, struct reterr *err)
{
	const struct cluster_status first = survey->status;
	CLEANUP(buf_done) struct buf answer = {};

	for (unsigned i = 0; i < first.count && !survey->complete; i++) {
		const struct member *member = &first.members[i].member;
		if (member->node == identity->node ||
		    (first.leader != 0 && first.leader != member->node))
			continue;
		int r = control_call(identity, member->address, member->node, &request, &answer,
				     err);
		if (r == 0)
			r = take_status(survey, &answer, err);
		if (r == -EACCES && probe(identity, member) != REACH_FOREIGN)
			return r;
	}
	return 0;
}

int survey_make(const struct identity *identity, struct survey *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf answer = {};
	uint32_t node;

	int r = control_call_any(identity, &request, &node, &answer, err);
	if (r == 0)
		r = take_status(ret, &answer, err);
	for (unsigned i = 0; r == 0 && i < ret->status.count; i++)
		address_prefetch(ret->status.members[i].member.address); /* all at once */
	ret->own_config = ret->status.config_number;
	if (r == 0 && !ret->complete)
		r = ask_others(identity, ret, err);
	if (r < 0)
		return r;
	ret->mounted = node == identity->node;
	for (unsigned i = 0; i < ret->status.count; i++) {
		const struct cluster_member_status *member = &ret->status.members[i];
		if (member->member.node == identity->node)
			ret->reach[i] = ret->mounted ? REACH_ANSWERS : REACH_NONE;
		else
			ret->reach[i] = member->connected ? REACH_ANSWERS
							  : probe(identity, &member->member);
	}
	return 0;
}

bool survey_member(const struct identity *identity, const struct survey *survey, unsigned at,
		   struct cluster_version *ret_version, enum cluster_writers *ret_writers)
{
	const struct member *member = &survey->status.members[at].member;
	CLEANUP(buf_done) struct buf answer = {};
	struct cluster_status status;

	if (survey->reach[at] != REACH_ANSWERS ||
	    control_call(identity, member->address, member->node, &request, &answer, nullptr) < 0 ||
	    control_read_status(buf_slice(&answer), &status) < 0)
		return false;
	*ret_version = status.version;
	*ret_writers = status.writers;
	return true;
}

unsigned survey_voters(const struct survey *survey, enum reach reach)
{
	unsigned count = 0;

	for (unsigned i = 0; i < survey->status.count; i++)
		count += survey->status.members[i].member.votes && survey->reach[i] == reach;
	return count;
}

/* The inverse of locks_as_json(). */
static void parse_lock(yajl_val held, struct shown_lock *ret)
{
	const uint64_t start = json_get_uint(held, "start"), length = json_get_uint(held, "length");

	*ret = (struct shown_lock){.node = (uint32_t)json_get_uint(held, "node"),
				   .inode = json_get_uint(held, "inode"),
				   .lock = {.first = start,
					    .last = length == 0 ? LOCK_END : start + length - 1,
					    .pid = (uint32_t)json_get_uint(held, "pid"),
					    .mode = json_is_true(held, "exclusive")
							    ? LOCK_MODE_EXCLUSIVE
							    : LOCK_MODE_SHARED}};
	for (enum lock_kind kind = 0; kind < LOCK_KINDS; kind++)
		if (json_has_text(held, "kind", lock_kind_names[kind]))
			ret->lock.kind = kind;
	(void)snprintf(ret->path, sizeof(ret->path), "%s", json_get_text(held, "path"));
}

void survey_locks(const char *where, struct locks_status *ret)
{
	CLEANUP(location_done) struct location at = {};
	CLEANUP(json_free) yajl_val stats = nullptr;

	*ret = (struct locks_status){.is_known = false};
	if (locate_mounted(where, &at, nullptr) < 0)
		return;
	CLEANUP(fd_close) int views = views_open(at.mount.mountpoint, nullptr);
	if (views < 0 || views_read_stats(views, &stats) < 0)
		return;
	yajl_val locks = json_get(stats, "locks"), held;
	ret->is_known = locks != nullptr;
	ret->total = json_get_uint(locks, "total");
	while (ret->count < LOCKS_SHOWN_MAX &&
	       (held = json_at(json_get(locks, "held"), ret->count)))
		parse_lock(held, &ret->shown[ret->count++]);
}
