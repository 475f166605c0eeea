/* Logs the troubles of a cluster that have lasted, and their end. */
#include "cluster/admin/changes.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/text/text_size.h"

/* Whether NOW is to be logged. */
static bool is_news(struct watched *watched, enum trouble now, uint64_t now_ms)
{
	const uint64_t wait_ms = now == TROUBLE_NONE     ? 0
				 : now == TROUBLE_BEHIND ? CHANGES_BEHIND_MS
							 : CHANGES_LOST_MS;

	if (watched->seen != now) {
		watched->seen = now;
		watched->since_ms = now_ms;
	}
	if (watched->logged == now || now_ms < watched->since_ms + wait_ms)
		return false;
	watched->logged = now;
	return true;
}

static void observe_cluster(struct changes *changes, const struct cluster_status *status,
			    uint64_t now_ms)
{
	const enum trouble now = status->leader == 0 ? TROUBLE_NO_LEADER
				 : status->majority  ? TROUBLE_NONE
						     : TROUBLE_NO_QUORUM;
	struct reterr line;

	if (!is_news(&changes->cluster, now, now_ms))
		return;
	if (now == TROUBLE_NO_LEADER)
		(void)reterr_set(
			&line, -ENOTCONN,
			"this member has no contact with a leader and has not been elected, so it "
			"accepts no writes: `protofs cluster status` shows the missing members");
	else if (now == TROUBLE_NO_QUORUM)
		(void)reterr_set(&line, -ENOTCONN,
				 "this leader has lost its majority, so fsync waits: `protofs "
				 "cluster status` shows the missing members");
	else
		(void)reterr_set(&line, 0,
				 "the cluster has a majority again, and member %" PRIu32
				 " leads it in term %" PRIu64,
				 status->leader, status->term);
	changes->log(changes->arg, &line);
}

static void observe_member(const struct changes *changes,
			   const struct cluster_member_status *member, struct watched *watched,
			   uint64_t now_ms)
{
	const enum trouble now = !member->connected ? TROUBLE_UNREACHABLE
				 : member->in_sync  ? TROUBLE_NONE
						    : TROUBLE_BEHIND;
	const char *address = member->member.address;
	char size[TEXT_SIZE_LENGTH];
	struct reterr line;

	if (!is_news(watched, now, now_ms))
		return;
	if (now == TROUBLE_UNREACHABLE)
		(void)reterr_set(&line, -EHOSTUNREACH,
				 "member %" PRIu32
				 " at %s is unreachable: mount its store, or remove it with "
				 "`protofs cluster remove`",
				 watched->node, address);
	else if (now == TROUBLE_BEHIND && watched->node == changes->self)
		(void)reterr_set(&line, -EAGAIN,
				 "this member is catching up, and shows an earlier state");
	else if (now == TROUBLE_BEHIND)
		(void)reterr_set(&line, -EAGAIN,
				 "member %" PRIu32
				 " at %s is %s behind, and does not count for fsync until it has "
				 "caught up",
				 watched->node, address, text_size(member->behind, size));
	else
		(void)reterr_set(&line, 0, "member %" PRIu32 " at %s is in sync again",
				 watched->node, address);
	changes->log(changes->arg, &line);
}

static struct watched find_watched(const struct changes *changes, uint32_t node)
{
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		if (changes->members[i].node == node)
			return changes->members[i];
	return (struct watched){.node = node};
}

void changes_observe(struct changes *changes, const struct cluster_status *status, uint64_t now_ms)
{
	struct watched next[MEMBERS_MAX] = {{}};

	if (!changes->log)
		return;
	observe_cluster(changes, status, now_ms);
	for (unsigned i = 0; i < status->count; i++) {
		const uint32_t node = status->members[i].member.node;
		/* A follower knows only its own state, and only while it has a leader. */
		if (status->role != CLUSTER_LEADER &&
		    (node != changes->self || status->leader == 0))
			continue;
		next[i] = find_watched(changes, node);
		observe_member(changes, &status->members[i], &next[i], now_ms);
	}
	memcpy(changes->members, next, sizeof(next));
}
